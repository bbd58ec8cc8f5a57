// Page "Import": uploads a file, shows how the importer reads it, lets the user correct that, and imports it.

import { address } from "./address.js";
import { RequestError, events, isAbort, request } from "./api.js";
import { bytes, counted, debounced, failed, h, icon, singleClick } from "./dom.js";
import { LayoutForm } from "./layout.js";
import { quoted } from "./paths.js";
import { heading } from "./table.js";

const TYPING_MS = 500;
const SERIES_SHOWN = 4;
const NOT_FOUND = 404;
const UPLOAD_LOST = "The gateway no longer has this file. “Try again” uploads it again, and keeps your choices.";
const STEPS = { waiting: "Reading", reading: "Reading", comparing: "Comparing with stored points", writing: "Importing" };
// The ending of a format, and that of its compression. A number, as in sensor.1.csv, belongs to the name.
const ENDING = /(\.[a-z]\w*)?(\.(gz|zip|bz2|xz|zst))?$/i;

// The chosen file. Its upload and import continue while other pages are open.
let current = null;

// Returns true if that has stopped an import.
export function forgetImport() {
  const wasWriting = current?.isWriting;
  current?.close();
  current = null;
  return wasWriting;
}

export const mayStopImport = () => !current?.isWriting || confirm(`Stop the import of ${current.file.name}? The rest of the file will not be stored.`);

addEventListener("pagehide", forgetImport);
addEventListener("beforeunload", (event) => current?.isWriting && event.preventDefault());

export function importPage(place, signal) {
  const input = h("input", { type: "file", hidden: true, onchange: () => input.files[0] && open(input.files[0]) });
  const drop = h("button", { class: "drop card", onclick: () => { input.value = ""; input.click(); } },
    icon("import"), h("h2", {}, "Drop a file here, or choose one"), h("p", {}, "CSV, Excel, Parquet, JSON or line protocol, also in gzip or zip. You see a preview before anything is written."));
  const draw = () => place.replaceChildren(input, drop, ...(current ? [current.element] : []));

  function open(file) {
    if (!mayStopImport()) return;
    forgetImport();
    current = new FileImport(file);
    draw();
  }

  const over = (event) => { event.preventDefault(); drop.classList.toggle("over", event.type === "dragover"); };
  const dropped = (event) => { over(event); if (event.dataTransfer.files[0]) open(event.dataTransfer.files[0]); };
  for (const [name, act] of Object.entries({ dragover: over, dragleave: over, drop: dropped })) addEventListener(name, act, { signal });
  draw();
}

class FileImport {
  path = null; // of the upload
  isWriting = false;
  work = new AbortController();

  constructor(file) {
    this.file = file;
    this.previewSoon = debounced(() => this.run(true), TYPING_MS);
    // Only options whose preview has arrived can be imported.
    this.form = new LayoutForm(() => { this.button.disabled = true; this.previewSoon(); });
    this.button = h("button", { class: "primary", disabled: true, onclick: singleClick(() => (this.isWriting ? this.work.abort() : this.run(false))) }, "Import");
    this.progress = h("span", { class: "progress" });
    this.outcome = h("div", { class: "message" });
    this.preview = h("div", { class: "preview" });
    this.element = h("div", { class: "card form" },
      h("h2", {}, file.name, h("small", {}, ` ${bytes(file.size)}`)), this.form.element, this.preview, h("div", { class: "bar" }, this.button, this.progress), this.outcome);
    this.upload();
  }

  close() {
    this.work.abort();
    this.previewSoon.cancel();
    // If this fails, the gateway deletes the file when it expires.
    if (this.path) request("DELETE", this.path, { keepalive: true }).catch(() => {});
    this.path = null;
  }

  showProgress(text, done, total) {
    this.progress.replaceChildren(h("progress", total ? { max: total, value: done } : {}), text);
  }

  async upload() {
    const { file } = this;
    this.close();
    const { signal } = (this.work = new AbortController());
    this.outcome.replaceChildren();
    try {
      const { id, piece_bytes: size } = await request("POST", "/api/uploads", { parameters: { name: file.name, size: file.size } });
      this.path = `/api/uploads/${id}`;
      for (let offset = 0; offset < file.size; ) {
        this.showProgress(`Uploading: ${bytes(offset)} of ${bytes(file.size)}`, offset, file.size);
        ({ received: offset } = await request("PUT", this.path, { parameters: { offset }, body: file.slice(offset, offset + size), signal }));
      }
      await this.run(true);
    } catch (error) {
      this.close();
      this.progress.replaceChildren();
      if (!isAbort(error)) this.outcome.replaceChildren(failed(error, () => this.upload()));
    }
  }

  async run(isDryRun) {
    this.previewSoon.cancel();
    this.work.abort();
    const work = (this.work = new AbortController());
    this.setWriting(!isDryRun);
    this.showProgress("Reading");
    const options = JSON.stringify(this.form.options);
    let points = 0;
    let outcome;
    try {
      const { skip_bad = false, overwrite = false, ...body } = this.form.chosen;
      for await (outcome of events(`${this.path}/import`, { parameters: { dry_run: isDryRun, skip_bad, overwrite }, body, signal: work.signal })) {
        points = outcome.step === "writing" ? outcome.points : points;
        if (outcome.step) this.showProgress(STEPS[outcome.step] + (points ? `: ${counted(points, "point")}` : ""), outcome.done, outcome.total);
      }
      if (!outcome?.layouts) throw new Error("The gateway has stopped before the end of the file.");
    } catch (error) {
      // A response of the gateway with an error code comes before the import has begun.
      const isRefused = error instanceof RequestError && error.code !== undefined;
      const message = isAbort(error) ? "Stopped before the end of the file." : error.status === NOT_FOUND && isRefused ? UPLOAD_LOST : error.message;
      outcome = { error: isRefused && !isDryRun ? `${message}\nNothing was written.` : message, isInterrupted: true, isRefused };
    }
    // After a change of the options, another preview follows.
    if (work !== this.work || options !== JSON.stringify(this.form.options)) return;
    this.setWriting(false);
    this.progress.replaceChildren();
    this.show(outcome, !isDryRun && (points > 0 || (outcome.isInterrupted && !outcome.isRefused)));
  }

  setWriting(isWriting) {
    this.isWriting = this.form.element.disabled = this.preview.inert = isWriting;
    this.button.textContent = isWriting ? "Stop" : "Import";
    if (isWriting) this.outcome.replaceChildren();
  }

  show({ layouts, error, result, isInterrupted }, mayHaveWritten) {
    // A file whose headings are not whole paths needs a place in the tree.
    if (error?.includes("--prefix") && !this.form.options.table && this.form.suggestPrefix(`root.files.${quoted(this.file.name.replace(ENDING, "") || "file")}`)) return this.run(true);
    if (layouts) {
      const layout = layouts.at(error ? -1 : 0);
      const hasNewOptions = this.form.followHeadings(layout);
      this.form.show(layout);
      if (hasNewOptions) return this.run(true);
      this.preview.replaceChildren(...(error ? [] : layouts.flatMap((layout) => previewOf(layout, layouts.length > 1, this.form))));
    }
    // Without an outcome, the preview may be that of other options.
    if (!layouts && !mayHaveWritten) this.preview.replaceChildren();
    this.button.disabled = Boolean(error) && !mayHaveWritten;
    const afterwards = this.form.options.table ? "\nThe table is stored as a whole, or not at all." : "\nPoints that were written stay. Importing the file again adds the rest.";
    const message = error && this.form.explain(error + (mayHaveWritten ? afterwards : ""));
    this.outcome.replaceChildren(...(error ? [failed({ message }, isInterrupted && !mayHaveWritten && (() => this.upload()))] : result ? (layouts[0].table ? tableResultOf : resultOf)(result, layouts[0], this.form) : []));
    if (result) this.outcome.scrollIntoView({ block: "nearest" });
  }
}

function previewOf({ file, format, rows, devices, first, last, account, notes, preview }, isNamed, form) {
  const facts = [isNamed && file, format, counted(rows, "row"), devices > 1 && counted(devices, "device"), first && `${first} to ${last}`];
  return [
    h("h3", {}, "As it will be stored ", h("small", {}, facts.filter(Boolean).join(" · "))),
    account && h("p", {}, account),
    ...notes.map((note) => h("p", { class: "note" }, form.explain(note))),
    preview.columns && h("div", { class: "rows", tabIndex: 0 }, h("table", {},
      h("thead", {}, h("tr", {}, preview.columns.map((name) => heading(name)))),
      h("tbody", {}, preview.rows.map((row) => h("tr", {}, row.map((text) => h("td", {}, text))))))),
  ].filter(Boolean);
}

function tableResultOf({ rows }, { table }) {
  return [h("p", { class: "card fine", role: "status" }, `${counted(rows, "row")} imported. Standard SQL reads them as the table ${table}.`)];
}

function resultOf({ points, bad, first_bad: firstBad, expired, unit_note: unitNote, account }, layout, form) {
  const series = (layout.preview.columns ?? []).filter((name) => name.startsWith("root.")).slice(0, SERIES_SHOWN);
  const left = bad ? [`Left out: ${counted(bad, "row")}, such as ${firstBad}`] : [];
  return [
    h("p", { class: points && !expired.length ? "card fine" : "note", role: "status" }, `${counted(points, "point")} imported. `, h("a", { href: address("data", [...series.map((path) => ["series", path]), ["below", !series.length && (layout.below || layout.prefix)]]) }, "Show the chart")),
    h("p", {}, account),
    ...[...left, ...expired, unitNote].filter(Boolean).map((text) => h("p", { class: "note" }, form.explain(text))),
  ];
}
