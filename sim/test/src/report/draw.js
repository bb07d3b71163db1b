"use strict";
// What the pages of a run share: elements, members as people write them, and what a member is wrong about. Each page has the names
// of its members in `run.names`, and the functions `isMember` and `view`.

const map = document.getElementById("map");
const part = (id) => document.getElementById(id);
const detail = part("detail");
const ALIVE = 0, SUSPECT = 1, DOWN = 2, LEFT = 3, UNKNOWN = 4, BLANK = 5;

const clamp = (value, low, high) => Math.min(Math.max(value, low), high);
const clip = (text, length) => (text.length > length ? `${text.slice(0, length - 1)}…` : text);
const short = (member) => (member < 0 ? "an unknown address" : `n${member + 1}`);
const label = (member) => (run.names[member] ? `${run.names[member]} (${short(member)})` : short(member));

/** Adds an SVG element. Texts are set as text, so that they stay text. */
function draw(parent, name, attributes, text) {
  const element = document.createElementNS(map.namespaceURI, name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  if (text !== undefined) element.textContent = text;
  parent.append(element);
  return element;
}

function html(parent, name, text, attributes = {}) {
  const element = document.createElement(name);
  Object.assign(element, attributes);
  if (text !== undefined) element.textContent = text;
  parent.append(element);
  return element;
}

/** Members as people write them: n1 to n4, n7. */
function group(members) {
  const parts = [];
  for (let i = 0; i < members.length; ) {
    let last = i;
    while (members[last + 1] === members[last] + 1) last++;
    const few = last - i < 2;
    parts.push(...(few ? members.slice(i, last + 1).map(label) : [`${short(members[i])} to ${short(members[last])}`]));
    i = last + 1;
  }
  return parts.length > 40 ? `${parts.slice(0, 40).join(", ")} and others` : parts.join(", ");
}

/** The members about which a member is wrong. */
function mistakes(member, at, held = view(member, at)) {
  const isWrong = (other) => other !== member && !run.twins.includes(other) && isMember(other, at) !== held[other] <= SUSPECT;
  return [...held.keys()].filter(isWrong);
}
