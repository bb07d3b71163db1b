// Selects the messages, keys and locks that get a column in the map.

/** The characters of a column's `has`, which has one for each member. */
const HAS = "1", WAITS = "2";
/** More columns than this leave no room for the views in a narrow window. */
const COLUMNS_MAX = 8;

/** Splits an action such as `say:n3:hello` into its verb and its arguments. */
const parseAction = (action) => action.split(":").map(decodeURIComponent);

/** Returns the parsed actions up to the frame's time, oldest first. */
const pastActions = ({ clicks, at }) =>
  clicks.filter(([time]) => time <= at).map(([, action]) => parseAction(action));

/** Returns a column for each item that the simulator reports. Each value of a key has its own column. */
function columnsOf(frame) {
  const actions = pastActions(frame);
  const columns = frame.news.map((item) => {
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
