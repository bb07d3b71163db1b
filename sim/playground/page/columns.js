// Selects the messages, keys and locks that get a column in the map.

/** The characters of a column's `has`, which has one for each member. The simulator sends the first three. */
const LACKS = "0", HAS = "1", WAITS = "2", REQUESTED = "3";
/** More columns than this leave no room for the views in a narrow window. */
const COLUMNS_MAX = 8;

/** Splits an action such as `say:n3:hello` into its verb and its arguments. */
const parseAction = (action) => action.split(":").map(decodeURIComponent);

/** Returns the parsed actions up to the frame's time, oldest first. */
const pastActions = ({ clicks, at }) =>
  clicks.filter(([time]) => time <= at).map(([, action]) => parseAction(action));

/** Returns, by lock name, the members that have requested it and have neither released it nor crashed since. */
function lockRequests(actions) {
  const requests = new Map();
  for (const [verb, member, name] of actions) {
    if (verb === "lock") requests.set(name, (requests.get(name) ?? new Set()).add(member));
    if (verb === "unlock") requests.get(name)?.delete(member);
    if (verb === "crash") {
      for (const members of requests.values()) members.delete(member);
    }
  }
  return requests;
}

/** Returns a column for each item that the simulator reports. Each value of a key has its own column. */
function reportedColumns(items, actions) {
  const columns = items.map((item) => {
    if (item.kind !== "key") return item;

    // A key may contain " = ", so the text alone does not show where the value starts.
    const isWrite = ([verb, , key, value]) => verb === "write" && `${key} = ${value}` === item.text;
    const [, , key, value] = actions.findLast(isWrite);
    return { ...item, key, value };
  });

  const isOverwritten = ({ kind, key, has }) =>
    kind === "key" && !has.includes(HAS) && columns.some((other) => other.key === key && other.has.includes(HAS));
  return columns.filter((column) => !isOverwritten(column));
}

/**
 * Returns the columns of a frame. The simulator reports only a few items, but a lock must stay visible while it
 * is in use. For a lock that is not reported, the column shows the requests in the timeline.
 */
function columnsOf(frame) {
  const actions = pastActions(frame);
  const columns = reportedColumns(frame.news, actions);

  for (const [name, members] of lockRequests(actions)) {
    if (columns.some(({ kind, text }) => kind === "lock" && text === name)) continue;

    const has = frame.views.map((view, member) => (view && members.has(short(member)) ? REQUESTED : LACKS));
    if (has.includes(REQUESTED)) columns.push({ kind: "lock", text: name, has: has.join("") });
  }
  return columns;
}
