// What pages cannot do by themselves: multipart uploads, parts that refresh, selecting and copying.
"use strict";

const MIB = 1024 * 1024;
const SLICE_BYTES_MIN = 8 * MIB;
const SLICES_MAX = 10000;
const AT_ONCE = 4;
const ATTEMPTS_MAX = 8;
const STALL_MS = 120000;
// Somebody whose session has ended has an hour to sign in again.
const SIGN_IN_WAITS_MAX = 1200;
const FROM_SCRIPT = { "X-Requested-With": "console" };

const one = (selector) => document.querySelector(selector);
const all = (selector) => [...document.querySelectorAll(selector)];
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

function signInByLink() {
  const code = location.hash.slice(1);
  if (!one("#code") || location.pathname !== "/sign-in" || code.length < 40) return;
  history.replaceState(null, "", location.pathname);
  one("#code").value = code;
  one("#code").form.submit();
}

async function refresh(part) {
  await sleep(part.dataset.refresh * 1000);
  // A refresh would take away the focus, and what was typed.
  const isInUse = () => part.contains(document.activeElement);
  if (!document.hidden && !isInUse()) {
    const text = await fetch(location.href, { headers: FROM_SCRIPT }).then((answer) => answer.text(), () => "The node does not respond.");
    const page = new DOMParser().parseFromString(text, "text/html");
    const fresh = page.querySelector("[data-refresh]") ?? page.querySelector(".savings");
    // What was shown before may no longer be true.
    if (!isInUse()) part.replaceChildren(...(fresh?.childNodes ?? [page.body.textContent]));
    offerCopying();
    if (fresh && !fresh.dataset.refresh) return;
    if (fresh) part.dataset.refresh = fresh.dataset.refresh;
  }
  refresh(part);
}

// fetch tells no progress.
function attempt(method, url, body, sent) {
  return new Promise((resolve) => {
    const request = new XMLHttpRequest();
    let stall;
    const moved = (bytes) => {
      clearTimeout(stall);
      stall = setTimeout(() => request.abort(), STALL_MS);
      sent(bytes);
    };
    request.open(method, url);
    request.setRequestHeader(...Object.entries(FROM_SCRIPT)[0]);
    request.upload.onprogress = (event) => moved(event.loaded);
    request.onloadend = () => {
      clearTimeout(stall);
      resolve(request);
    };
    moved(0);
    request.send(body);
  });
}

async function send(method, path, fields, body, sent = () => {}) {
  const url = `${path}?${new URLSearchParams(fields)}`;
  for (let failures = 0, waits = 0; ; ) {
    const { status, responseText } = await attempt(method, url, body, sent);
    if (status === 200) return responseText;
    if (body instanceof Blob) {
      await body.slice(0, 1).arrayBuffer().catch(() => Promise.reject(new Error("The file was changed or deleted during the upload.")));
    }
    // A refusal that comes in the middle of a slice may look like a broken connection.
    while (waits++ < SIGN_IN_WAITS_MAX && (await isSignedOut())) {
      one("#progress p").textContent = "Your session has ended. Sign in again in another tab to resume the upload.";
      await sleep(3000);
    }
    if (![0, 401, 429, 500, 502, 503, 504].includes(status) || ++failures === ATTEMPTS_MAX) {
      const ofProxy = "A proxy refuses requests this large. Raise its limit, which is client_max_body_size in nginx.";
      throw Object.assign(new Error(status === 413 ? ofProxy : responseText || "The node does not respond."), { status, isRetry: failures > 0 });
    }
    await sleep(250 * 2 ** failures);
  }
}

function isSignedOut() {
  return fetch("/account", { method: "HEAD", headers: FROM_SCRIPT }).then((answer) => answer.status === 401, () => false);
}

// After a failure nothing more begins, and what has begun is waited for.
async function inParallel(items, work) {
  const [left, errors] = [items.values(), []];
  const worker = async () => {
    for (const item of left) if (!errors.length) await work(item).catch((error) => errors.push(error));
  };
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
  if (errors.length) throw errors[0];
}

// A 64-bit checksum. Browsers offer crypto.subtle only over TLS, and the console also works without.
async function checksum(slice) {
  const bytes = new Uint8Array(await slice.arrayBuffer());
  let low = 1;
  let high = 2;
  for (let index = 0; index < bytes.length; index++) {
    low = Math.imul(low ^ (low >>> 15) ^ bytes[index], 0x9e3779b1);
    high = Math.imul(high ^ (high >>> 13) ^ low, 0x85ebca77);
  }
  return `${low}:${high}`;
}

// If only the response to an attempt was lost, its retry finds the file and refuses to overwrite it.
async function sendWhole(file, fields, counter) {
  try {
    await send("PUT", "/upload", fields, file, counter());
  } catch (error) {
    if (error.status !== 412 || !error.isRetry) throw error;
    if (await isStored(file, fields).catch(() => false)) return;
    throw new Error(`${error.message} An interrupted attempt of this upload may have created it.`);
  }
}

async function isStored(file, { bucket, key }) {
  const answer = await fetch(`/object/bytes?${new URLSearchParams({ bucket, key })}`, { headers: FROM_SCRIPT });
  if (!answer.ok || answer.headers.get("content-length") !== `${file.size}`) {
    await answer.body.cancel();
    return false;
  }
  return (await checksum(await answer.blob())) === (await checksum(file));
}

// The slices that have arrived are remembered, so that the same file goes on where it stopped.
// Another file may have the same name, size and time, so a slice is skipped only if its checksum matches.
async function sendInSlices(file, fields, counter) {
  const name = JSON.stringify([fields.bucket, fields.key, file.size, file.lastModified]);
  const former = JSON.parse(localStorage.getItem(name));
  const { upload, etags, sums = [] } = former ?? { upload: await send("POST", "/upload/begin", fields), etags: [] };
  const save = () => localStorage.setItem(name, JSON.stringify({ upload, etags, sums }));
  const bytes = Math.max(SLICE_BYTES_MIN, Math.ceil(file.size / SLICES_MAX / MIB) * MIB);
  try {
    await inParallel([...Array(Math.ceil(file.size / bytes)).keys()], async (place) => {
      const [slice, sent] = [file.slice(place * bytes, (place + 1) * bytes), counter()];
      const sum = await checksum(slice);
      if (sums[place] !== sum) {
        // The server may replace the part even if this page never sees the answer.
        sums[place] = null;
        save();

        etags[place] = await send("PUT", "/upload", { ...fields, upload, part: place + 1 }, slice, sent);
        sums[place] = sum;
        save();
      }
      sent(slice.size);
    });
    await send("POST", "/upload/complete", { ...fields, upload }, new URLSearchParams(etags.map((etag) => ["etag", etag])));
    localStorage.removeItem(name);
  } catch (error) {
    if (error.status !== 404 || !former) throw error;
    localStorage.removeItem(name);
    await sendInSlices(file, fields, counter);
  }
}

// Each of `files` is a path with its file.
async function upload(files) {
  const [form, bar, status, failures] = ["#upload", "#progress progress", "#progress p", "#progress ul"].map(one);
  if (form.inert || !files.length) return;
  const shared = { bucket: form.dataset.bucket, replace: one("#replace").checked ? "yes" : "" };
  let done = 0;
  const counter = (before = 0) => (bytes) => {
    bar.value += bytes - before;
    before = bytes;
    status.textContent = `${done} of ${files.length} uploaded, ${Math.floor(bar.position * 100)} %`;
  };
  const sendFile = ([path, file]) => {
    const fields = { ...shared, key: decodeURIComponent(form.dataset.prefix) + path, type: file.type };
    const sending = file.size > SLICE_BYTES_MIN ? sendInSlices(file, fields, counter) : sendWhole(file, fields, counter);
    return sending.then(() => done++, (error) => {
      failures.append(Object.assign(document.createElement("li"), { className: "problem", textContent: `${path}: ${error.message}` }));
    });
  };
  Object.assign(bar, { value: 0, max: files.reduce((sum, [, file]) => sum + file.size, 0) || 1 });
  failures.replaceChildren();
  [form.inert, one("#progress").hidden, window.onbeforeunload] = [true, false, (event) => event.preventDefault()];
  await inParallel(files.filter(([, file]) => file.size <= SLICE_BYTES_MIN), sendFile);
  for (const large of files.filter(([, file]) => file.size > SLICE_BYTES_MIN)) await sendFile(large);
  [form.inert, window.onbeforeunload] = [false, null];
  // Without a list, a reload would show no sign of success.
  if (done === files.length && one("#unlisted")) status.textContent = `${done} of ${files.length} uploaded.`;
  else if (done === files.length) location.reload();
  else status.textContent = `${done} of ${files.length} uploaded. Failed uploads:`;
}

async function filesOf(entries) {
  const found = [];
  for (const entry of entries) {
    if (entry.isFile) {
      found.push([entry.fullPath.slice(1), await new Promise((...ends) => entry.file(...ends))]);
      continue;
    }
    // A folder is read a hundred names at a time. The loop around this one comes to them later.
    const reader = entry.createReader();
    for (let some; (some = await new Promise((...ends) => reader.readEntries(...ends))).length; ) entries.push(...some);
  }
  return found;
}

function offerUploads() {
  one("#upload > .row").hidden = false;
  for (const chooser of all("#upload [type=file]")) {
    chooser.onchange = () => {
      upload([...chooser.files].map((file) => [file.webkitRelativePath || file.name, file]));
      chooser.value = "";
    };
  }
  document.ondragover = document.ondragleave = document.ondrop = (event) => {
    event.preventDefault();
    document.body.classList.toggle("dropping", event.type === "dragover");
    if (event.type !== "drop") return;
    const entries = [...event.dataTransfer.items].map((item) => item.webkitGetAsEntry()).filter(Boolean);
    filesOf(entries).then(upload, (error) => alert(`Nothing was uploaded. ${error.message}`));
  };
}

// navigator.clipboard needs TLS, and the console also works without.
function copy(text) {
  document.addEventListener("copy", (event) => {
    event.clipboardData.setData("text/plain", text);
    event.preventDefault();
  }, { once: true });
  return document.execCommand("copy");
}

function offerCopying() {
  for (const button of all(".copy button")) {
    button.hidden = false;
    button.onclick = () => {
      getSelection().selectAllChildren(button.previousSibling);
      if (copy(button.previousSibling.textContent)) button.textContent = "Copied";
    };
  }
}

function offerSelection() {
  const selected = () => all("[name=chosen]:checked");
  const update = () => {
    const count = selected().length;
    one("#selection").textContent = count ? `${count} selected` : "";
    for (const button of all("[data-needs]")) button.disabled = button.dataset.needs === "one" ? count !== 1 : count === 0;
  };
  one("#all").hidden = false;
  one("#all").onclick = () => {
    const checked = Boolean(one("[name=chosen]:not(:checked)"));
    all("[name=chosen]").forEach((box) => (box.checked = checked));
    update();
  };
  one("#copy-url").onclick = (event) => {
    const names = selected().map((box) => box.value);
    const urls = (names.length ? names : [""]).map((name) => event.target.dataset.folder + name);
    // If the browser refuses, the form opens a page with the URLs.
    if (!copy(urls.join("\n"))) return;
    event.preventDefault();
    one("#selection").textContent = "Copied. A URL needs a signed request unless the bucket is public.";
  };
  one("#all").form.onchange = window.onpageshow = update;
  update();
}

offerCopying();
if (one("#all")) offerSelection();
one(".menu")?.addEventListener("toggle", () => one(".menu[open] label input")?.focus());
if (one("#upload")) offerUploads();
// A proxy in front may have ended TLS.
if (location.protocol === "https:") one("#plain")?.remove();
all("[data-refresh]").forEach(refresh);
one("a[data-go-on], [data-go-on] button")?.click();
window.onhashchange = signInByLink;
signInByLink();
