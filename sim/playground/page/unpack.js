/** The bytes that `pack` in src/lib.rs has made this text of. */
function unpack(text) {
  const packed = new Uint8Array((text.length / 15) * 13);
  for (let group = 0; group * 15 < text.length; group++) {
    let number = 0n;
    for (let place = 14; place >= 0; place--) {
      const code = text.charCodeAt(group * 15 + place);
      number = number * 124n + BigInt(code - 1 - (code > 10) - (code > 13) - (code > 60));
    }
    for (let place = 0; place < 13; place++, number >>= 8n) packed[group * 13 + place] = Number(number & 255n);
  }
  return mergeOperands(decodeLzma(packed));
}

/** Reverses `separate_operands` in src/lib.rs. */
function mergeOperands(bytes) {
  const LOCAL_GET = 0x20, LOCAL_TEE = 0x22, GET_RECENT = 0x59, ESCAPE = 0x5b;
  const out = [], codeEnd = 4 + new DataView(bytes.buffer).getUint32(0, true);
  let code = 4, operand = codeEnd, recent = [0, 1];
  const access = (opcode, local) => {
    out.push(opcode, local);
    if (local !== recent[0]) recent = [local, recent[0]];
  };

  while (code < codeEnd) {
    const byte = bytes[code++];
    if (byte >= LOCAL_GET && byte <= LOCAL_TEE && operand < bytes.length) access(byte, bytes[operand++]);
    else if (byte >= GET_RECENT && byte < ESCAPE) access(LOCAL_GET, recent[byte - GET_RECENT]);
    else out.push(byte === ESCAPE ? bytes[code++] : byte);
  }
  return new Uint8Array(out);
}

/** The range decoder of LZMA. A model is an array of chances, each that of a bit 0, in 2048ths. */
function rangeDecoder(packed, next) {
  let range = 0xffffffff, code = new DataView(packed.buffer).getUint32(next + 1);
  next += 5;
  const split = (bound, above) => {
    const bit = code >= bound ? 1 : 0;
    if (bit) code -= bound;
    range = bit ? above : bound;
    if (range < 1 << 24) [range, code] = [range * 256, code * 256 + packed[next++]];
    return bit;
  };
  const bit = (model, at) => {
    const bound = (range >>> 11) * model[at], found = split(bound, range - bound);
    model[at] += found ? -(model[at] >> 5) : (2048 - model[at]) >> 5;
    return found;
  };
  const bits = (count, read) => {
    let node = 1;
    for (let nth = 0; nth < count; nth++) node = node * 2 + read(node, nth);
    return node - (1 << count);
  };
  const reversed = (number, count) => bits(count, (_, nth) => (number >> nth) & 1);
  const tree = (model, at, count) => bits(count, (node) => bit(model, at + node));
  return {
    bit, bits, tree,
    treeUpwards: (model, at, count) => reversed(tree(model, at, count), count),
    plain: (count) => bits(count, () => split(range >>> 1, range >>> 1)),
  };
}

/** Decodes the format .lzma, with the length in its header and without bits of the position. */
function decodeLzma(packed) {
  const contextBits = packed[0], out = new Uint8Array(new DataView(packed.buffer).getUint32(5, true));
  const { bit, bits, tree, treeUpwards, plain } = rangeDecoder(packed, 13);
  const model = (size) => new Uint16Array(size).fill(1024);
  const literals = model(0x300 << contextBits), kinds = model(6 * 12), lengths = model(512), repeatedLengths = model(512);
  const slots = model(4 * 64), middle = model(128), low = model(16);
  const distances = [0, 0, 0, 0];
  let state = 0, end = 0;

  const is = (question) => bit(kinds, question * 12 + state);
  const length = (of) => (!bit(of, 0) ? tree(of, 8, 3) : !bit(of, 1) ? 8 + tree(of, 16, 3) : 16 + tree(of, 256, 8));
  const distance = (extra) => {
    const slot = tree(slots, Math.min(extra, 3) * 64, 6), count = (slot >> 1) - 1, base = (2 | (slot & 1)) << count;
    if (slot < 4) return slot;
    return base + (slot < 14 ? treeUpwards(middle, base - slot, count) : plain(count - 4) * 16 + treeUpwards(low, 0, 4));
  };
  /** After a match, the byte that would have gone on with it is expected, up to the first bit that differs. */
  const literal = () => {
    const at = ((out[end - 1] ?? 0) >> (8 - contextBits)) * 0x300, expected = out[end - 1 - distances[0]];
    let agrees = state >= 7;
    out[end++] = bits(8, (node, nth) => {
      const guess = (expected >> (7 - nth)) & 1, found = bit(literals, at + node + (agrees ? (1 + guess) * 256 : 0));
      agrees &&= found === guess;
      return found;
    });
    state = state < 4 ? 0 : state < 10 ? state - 3 : state - 6;
  };
  const copy = (count, afterLiteral, afterMatch) => {
    for (; count > 0; count--, end++) out[end] = out[end - 1 - distances[0]];
    state = state < 7 ? afterLiteral : afterMatch;
  };

  while (end < out.length) {
    if (!is(0)) {
      literal();
    } else if (!is(1)) {
      const extra = length(lengths);
      distances.pop();
      distances.unshift(distance(extra));
      copy(2 + extra, 7, 10);
    } else {
      const former = !is(2) ? 0 : !is(3) ? 1 : 2 + is(4);
      distances.unshift(...distances.splice(former, 1));
      if (former === 0 && !is(5)) copy(1, 9, 11);
      else copy(2 + length(repeatedLengths), 8, 11);
    }
  }
  return out;
}
