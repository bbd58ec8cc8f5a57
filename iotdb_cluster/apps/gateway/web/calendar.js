// The calendar of the browser's time zone. The ticks and windows of charts and the rows of downloads all come from here.
// If the browser and the nodes have different rules for a zone, the days of a download may begin an hour off.
//
// An interval divides all time into parts, such as hours or months. `ms` is the usual length of a part, and `next` gives
// the first start of a part after a time. An interval of days or months also has `sql`, its length in GROUP BY.

export const HOUR = 36e5;
export const DAY = 24 * HOUR;
// Weeks begin on Monday, and the first Monday was this many days after 1 January 1970.
const FIRST_MONDAY = 4;

// How many milliseconds the local clock is ahead of UTC.
export const offsetAt = (time) => Math.round(-6e4 * new Date(time).getTimezoneOffset());
const floorTo = (value, unit) => Math.floor(value / unit) * unit;

// True if the clock shows this time twice, because it is set back.
export function isRepeated(time) {
  const offset = offsetAt(time);
  return [time - DAY, time + DAY].map(offsetAt).some((other) => other !== offset && offsetAt(time + offset - other) === other);
}

// `ms` divides a day. A part is shorter or longer if the clock jumps inside it, as an hour does on Lord Howe Island.
export function ofClock(ms) {
  function next(time) {
    const offset = offsetAt(time);
    const start = floorTo(time + offset, ms);
    const end = start + ms - offset;
    if (offsetAt(end) === offset) return end;
    const change = changeBetween(time, end);
    const clock = change + offsetAt(change);
    return clock > start && clock < start + ms ? next(change) : change;
  }
  return { ms, next };
}

// The first time that has the offset of `later`.
export function changeBetween(earlier, later) {
  if (later - earlier <= 1) return later;
  const middle = Math.floor((earlier + later) / 2);
  return offsetAt(middle) === offsetAt(later) ? changeBetween(earlier, middle) : changeBetween(middle, later);
}

export function ofDays(count) {
  const next = (time) => {
    const day = Math.floor((time + offsetAt(time)) / DAY);
    return new Date(1970, 0, 1 + FIRST_MONDAY + floorTo(day - FIRST_MONDAY, count) + count).getTime();
  };
  return { ms: count * DAY, sql: `${count}d`, next };
}

export function ofMonths(count) {
  const next = (time) => {
    const date = new Date(time);
    return new Date(1970, floorTo(12 * date.getFullYear() + date.getMonth(), count) + count - 12 * 1970).getTime();
  };
  return { ms: count * 30 * DAY, sql: `${count}mo`, next };
}

// The bounds of the parts that a range touches, from the start of the first part to the end of the last.
export function boundsOf({ from, to }, { ms, next }) {
  // No part is twice as long as usual.
  let first = next(Math.floor(from) - 2 * ms);
  while (next(first) <= from) first = next(first);
  const bounds = [first];
  while (bounds.at(-1) < to) bounds.push(next(bounds.at(-1)));
  return bounds;
}

// The parts that a range touches, as runs {from, to, step} that one GROUP BY each can compute. GROUP BY repeats the time of
// day at which it starts, or a fixed length. So a new run begins at a day without a midnight, or at a part of another length.
export function runsOf(range, interval) {
  const bounds = boundsOf(range, interval);
  const runs = [];
  bounds.slice(1).forEach((to, at) => {
    const from = bounds[at];
    const shape = interval.sql ? new Date(from + offsetAt(from)).toISOString().slice(-13) : to - from;
    if (runs.at(-1)?.shape === shape) runs.at(-1).to = to;
    else runs.push({ from, to, shape, step: interval.sql ?? `${to - from}ms` });
  });
  return runs;
}
