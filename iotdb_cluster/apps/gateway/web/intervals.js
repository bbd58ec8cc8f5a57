// The intervals at which a chart can be downloaded. They follow the clock and the calendar of the browser's time zone.

const DAY = 864e5;

// `text` names an interval for the user, and `sql` for GROUP BY. `ms` is its usual length, and `bounds` gives the start and
// the end of the interval that contains a time.
export const INTERVALS = [
  ofClock("second", "1s", 1e3),
  ofClock("minute", "1m", 6e4),
  ofClock("10 minutes", "10m", 6e5),
  ofClock("15 minutes", "15m", 9e5),
  ofClock("hour", "1h", 36e5),
  ofCalendar("day", "1d", DAY, (date, later) => [date.getMonth(), date.getDate() + later]),
  // A week begins on Monday.
  ofCalendar("week", "1w", 7 * DAY, (date, later) => [date.getMonth(), date.getDate() - ((date.getDay() + 6) % 7) + 7 * later]),
  ofCalendar("month", "1mo", 30 * DAY, (date, later) => [date.getMonth() + later, 1]),
];

// Extends a range to whole intervals, so that the first and the last row of a download do not stand for a part of theirs.
export const wholeIntervals = ({ from, to }, { bounds }) => ({ from: bounds(from)[0], to: bounds(to - 1)[1] });

function ofClock(text, sql, ms) {
  const bounds = (time) => {
    const offset = -6e4 * new Date(time).getTimezoneOffset();
    const start = Math.floor((time + offset) / ms) * ms - offset;
    return [start, start + ms];
  };
  return { text, sql, ms, bounds };
}

// `firstDay` gives the month and the day on which the interval of a date begins, or the one that is `later` intervals after it.
function ofCalendar(text, sql, ms, firstDay) {
  const bounds = (time) => {
    const date = new Date(time);
    return [0, 1].map((later) => new Date(date.getFullYear(), ...firstDay(date, later)).getTime());
  };
  return { text, sql, ms, bounds };
}
