// Finds the periods in which a series lacks points, judged by its own usual interval.
// The charts of the terminal follow the same rule (cli/shell/outages.py).

// A pause is an outage if it is more than this many usual intervals long. So jitter and a lost point are none.
export const OUTAGE_FACTOR = 3;
// The usual interval comes from this many intervals on each side of a pause, because a series may change its rate.
export const NEIGHBOURS = 8;
// With fewer intervals on a side, these may all be outages themselves.
const LEAST_NEIGHBOURS = 3;

// A stretch is `count` points from `first` to `last`, in milliseconds: one raw point, or the points of a window.
export const stretchAt = (ms) => ({ first: ms, last: ms, count: 1 });

// The lower median, or 0 without values.
const median = (values) => values.toSorted((a, b) => a - b)[Math.floor((values.length - 1) / 2)] ?? 0;

// The usual interval between ascending times, or 0 if it is unknown.
export const usualInterval = (times) => median(times.slice(1).map((time, at) => time - times[at]));

function usualAround(before, after) {
  const sides = [before, after].filter((side) => side.length >= LEAST_NEIGHBOURS);
  return sides.length ? Math.max(...sides.map(median)) : median([...before, ...after]);
}

// The outages between ascending stretches, as {from, to}: the last point before each, and the first point after it.
// Pauses below `shortest` are ignored. With `now`, the time since the last stretch may be an outage, too.
export function outagesOf(stretches, { shortest = 0, now = null } = {}) {
  const pauses = stretches.slice(1).map((next, at) => ({ from: stretches[at].last, to: next.first }));
  const intervals = pauses.map(({ from, to }, at) => {
    const { first, last, count } = stretches[at];
    return count > 1 ? (last - first) / (count - 1) : to - from;
  });
  if (now !== null && stretches.length) pauses.push({ from: stretches.at(-1).last, to: now });
  return pauses.filter(({ from, to }, at) => {
    if (to - from < shortest) return false;
    const usual = usualAround(intervals.slice(Math.max(0, at - NEIGHBOURS), at), intervals.slice(at + 1, at + 1 + NEIGHBOURS));
    return usual > 0 && to - from > OUTAGE_FACTOR * usual;
  });
}

// The parts of ascending periods, {from, to}, that lie outside ascending outages. A period with `endsWithPoint` keeps
// its end, even if an outage reaches up to there.
export function withoutOutages(periods, outages) {
  const parts = [];
  let next = 0;
  for (const period of periods) {
    let { from } = period;
    while (next < outages.length && outages[next].to <= from) next += 1;
    for (let at = next; at < outages.length && outages[at].from < period.to; at += 1) {
      // A part without length is a single point, which must stay visible.
      if (outages[at].from >= from) parts.push({ ...period, from, to: outages[at].from });
      from = outages[at].to;
    }
    if (from < period.to || from === period.from || period.endsWithPoint) parts.push({ ...period, from });
  }
  return parts.filter(({ from, to }) => from <= to);
}
