// Turns the result of a query into tracks for a chart. There are none if the result is not a set of series over time.

import { NUMERIC, fromNs, toMs } from "./api.js";

const STATE_TYPES = new Set(["BOOLEAN", "TEXT", "STRING"]);
const ISO_TIME = /^(\d{4}-\d\d-\d\d)(?:T(\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(.*))?$/;

// A track for each of the columns at `places`, and for each group of rows. `labelOf` gets the group and a column's name.
function grouped({ times, names, types, columns }, places, groupOf, labelOf) {
  const order = [...times.keys()].filter((at) => times[at] !== null).sort((a, b) => toMs(times[a]) - toMs(times[b]));
  const tracks = [...Map.groupBy(order, groupOf)].flatMap(([group, rows]) => places.flatMap((place) => {
    const filled = rows.filter((at) => columns[place][at] !== null);
    if (!filled.length) return [];
    return [{
      label: labelOf(group, names[place]),
      isStates: STATE_TYPES.has(types[place]),
      times: filled.map((at) => times[at]),
      values: filled.map((at) => columns[place][at]),
    }];
  }));
  return tracks.some((track) => track.times.length > 1) ? tracks : [];
}

// IoTDB's SQL has a track for each column, and with ALIGN BY DEVICE for each device. `path` may name a series.
export function tracksOf(result) {
  const { times, names, types, columns } = result;
  if (!times || names[0]?.toLowerCase() === "timeseries") return [];
  const devices = names[0] === "Device" ? columns[0] : null;
  const places = [...names.keys()].slice(devices ? 1 : 0).filter((place) => STATE_TYPES.has(types[place]) || NUMERIC.has(types[place]));
  const tracks = grouped(result, places, (at) => devices?.[at], (device, name) => (device ? `${device}.${name}` : name));
  return tracks.map((track) => ({ ...track, path: track.label, label: track.label.replace(/\broot\./g, "") }));
}

// In standard SQL, the first column of times is the axis, and strings name the series. Without numbers and booleans,
// the last column of strings is a state.
export function standardTracks(result) {
  const { types, columns } = result;
  const placesOf = (...wanted) => [...types.keys()].filter((place) => wanted.includes(types[place]));
  const [axis] = placesOf("ISO_TIME");
  if (axis === undefined) return [];
  const labels = placesOf("TEXT");
  const values = placesOf("DOUBLE", "BOOLEAN");
  if (!values.length && labels.length) values.push(labels.pop());
  const groupOf = (at) => JSON.stringify(labels.map((place) => columns[place][at] ?? "null"));
  return grouped({ ...result, times: columns[axis].map(clusterTime) }, values, groupOf, (group, name) => [...JSON.parse(group), name].join(" / "));
}

// Null for a null, and for times such as "infinity". A time without an offset is local.
function clusterTime(text) {
  const [, day, clock = "00:00:00", fraction = "", offset = ""] = ISO_TIME.exec(text) ?? [];
  const ms = Date.parse(`${day}T${clock}${offset}`);
  return Number.isNaN(ms) ? null : fromNs(BigInt(ms) * 1000000n + BigInt(fraction.padEnd(9, "0")));
}
