// Browses and edits values of every type, also while another client changes them.

import assert from "node:assert/strict";
import { checkLook, have, MARKUP, password, picture, sees, server, tabTo, visit, whileRunning } from "./console.js";

const MANY = 20_000;
const [CHANGED, EXISTS, GONE] = ["Another client has changed", "exists already", "This key has expired or was deleted"];
const BINARY = Buffer.from([0xff, 0x00, 0x0d, 0x3a, 0xfe]);
const ODD_NAME = `\ufeffa.b['"\\]*\n`;
const BIG_INTEGER = "9007199254740993";

const keyView = (key) => `data?${new URLSearchParams({ key: Buffer.from(key).toString("base64") })}`;
const holds = async (command, pattern) => assert.match(await server(command), pattern);
const input = (scope, name) => scope.getByLabel(name, { exact: true });

/** Waits until nothing loads, so that no button is replaced under the pointer. */
const settled = (page) => page.waitForFunction(() => document.querySelector("#keys") && !document.querySelector("[aria-busy]"));

/** Pointing takes several frames, so most buttons are pressed without it. */
const click = (scope, name) =>
  scope.getByRole("button", { name, exact: true }).first().evaluate((it) => [it.focus(), it.click()]);

async function press(page, name) {
  await settled(page);
  await click(page, name);
}

async function show(page, key, text) {
  await page.evaluate(
    (hash) => new Promise((resolve) => [addEventListener("hashchange", () => resolve(), { once: true }), (location.hash = hash)]),
    keyView(key),
  );
  await sees(page, "#value", text);
  await settled(page);
}

/** Fills in and saves the dialog behind a button. Another client's command may come between. */
async function save(page, name, values, { meanwhile, refusal } = {}) {
  await press(page, name);
  const dialog = page.locator("dialog");
  for (const [label, value] of Object.entries(values)) {
    if (["Type", "Unit"].includes(label)) await dialog.locator("select").selectOption({ label: value });
    else await input(dialog, label).fill(value);
  }
  if (meanwhile) await server(meanwhile);
  await click(dialog, "Save");
  if (refusal) {
    await sees(dialog, "[role=alert]", refusal);
    await click(dialog, "Cancel");
  }
  await settled(page);
}

async function confirm(page, name, answer = "Delete") {
  await press(page, name);
  await click(page.locator("dialog"), answer);
  await settled(page);
}

/** Lets the node execute the next request with a command, and drops the reply. */
async function loseReply(page, command) {
  await page.route("**/api/commands", async function lose(route) {
    const commands = route.request().postDataJSON().commands.map((words) => words.map((it) => Buffer.from(it, "base64")));
    if (!commands.flat().some((it) => String(it) === command)) return route.fallback();
    await server(...commands);
    await route.abort();
    await page.unroute("**/api/commands", lose);
  });
}

async function enter(page, label, text) {
  await input(page, label).fill(text);
  await page.keyboard.press("Enter");
  await settled(page);
}

async function keysAndStrings(page) {
  await sees(page, "#keys", "No keys found");
  await server(["SET", "user:1", MARKUP, "EX", "2592000"], ["SET", `user:${MARKUP}`, "kept"], ["SET", BINARY, BINARY]);
  await press(page, "Scan");
  await settled(page);
  await tabTo(page, page.getByRole("treeitem", { name: "user:" }));
  for (const key of ["ArrowRight", "ArrowDown", "ArrowDown", "Enter"]) await page.keyboard.press(key);
  await sees(page, "#value pre", MARKUP);
  await sees(page, "[role=treeitem]:focus", /string.* B30 days/);
  await save(page, "Edit", { Value: "mine" }, { meanwhile: "SET user:1 theirs KEEPTTL", refusal: CHANGED });
  await save(page, "Edit", { Value: "mine" });
  await sees(page, "button:focus", "Edit");
  await save(page, "Rename", { "New name": `user:${MARKUP}` }, { refusal: EXISTS });
  await save(page, "Rename", { "New name": "" }, { refusal: "The key needs a name." });
  await save(page, "Rename", { "New name": "user:2" });
  await sees(page, "#value", /user:2.*expires in 30 days.*mine/);
  await save(page, "Expiry", { Unit: "never" });
  await holds("TTL user:2", /:-1/);
  await save(page, "Expiry", { "Expires in": "5" });
  await confirm(page, "Delete", "Cancel");
  await sees(page, "#value", "expires in 5 days");
  await confirm(page, "Delete");
  await sees(page, "#keys", "2 keys found");

  await page.getByRole("treeitem", { name: "\\xff" }).click();
  await sees(page, "#value pre", "ff 00 0d 3a fe");
  await picture(page, "data-hex");
  await save(page, "Edit", { Value: "f" }, { refusal: "two of the digits" });
  await save(page, "Edit", { Value: "ff0d 0a" });
  await holds(["BITFIELD_RO", BINARY, "GET", "u32", "0"], new RegExp(`:${0xff0d0a00}`));
  await server("SETRANGE long 2000000 end", `SETRANGE long 0 ${"€".repeat(6000)}`);
  await show(page, "long", "€€€");
  await press(page, "Next page");
  await save(page, "Edit", { Value: "short" }, { refusal: "must keep its 8190 bytes" });
  await save(page, "Edit", { Value: "x".repeat(8190) });
  assert.match(await server("GETRANGE long 8187 8190", "STRLEN long"), /€x\r\n:2000003/);
}

async function jsonInStrings(page) {
  const stored = String.raw`{"id":${BIG_INTEGER}, "id":1.0e3,"a":["\u00e9, {",${JSON.stringify(MARKUP)}]}`;
  const lines = ["{", `  "id": ${BIG_INTEGER},`, `  "id": 1.0e3,`, `  "a": [`, String.raw`    "\u00e9, {",`, `    ${JSON.stringify(MARKUP)}`, "  ]", "}"];
  const [long, text] = [JSON.stringify(Array(3000).fill("word")), () => page.textContent("#value pre")];
  await server(["MSET", "json:short", stored, "json:long", long, "json:cut", long.slice(0, -1), "json:padded", `[1]${" ".repeat(200_000)}x`]);
  await show(page, "json:short", "indented for reading");
  assert.equal(await text(), lines.join("\n"));
  await checkLook(page, "data-json-string");
  await press(page, "Edit");
  assert.equal(await input(page.locator("dialog"), "Value").inputValue(), stored);
  await click(page.locator("dialog"), "Save");
  await settled(page);
  assert.equal(await server("GET json:short"), `$${stored.length}\r\n${stored}\r\n`);
  await page.getByLabel("Show as").selectOption("text");
  await settled(page);
  assert.equal(await text(), stored);
  await show(page, "json:long", "indented for reading");
  assert.deepEqual(JSON.parse(await text()), JSON.parse(long));
  // Only the whole value decides, and not its first page.
  for (const key of ["json:cut", "json:padded"]) {
    await show(page, key, "Page 1");
    assert.doesNotMatch(await text(), /\n/);
  }
}

async function hashesAndLists(page) {
  await save(page, "New key", { Key: "user:ada", Type: "hash", Field: "name", Value: "Ada" });
  await save(page, "New key", { Key: "user:ada", Type: "hash", Field: "name" }, { refusal: EXISTS });
  await save(page, "Add field", { Field: "name" }, { refusal: EXISTS });
  await save(page, "Add field", { Field: MARKUP, Value: MARKUP });
  await save(page, "Edit name", { Value: "mine" }, { meanwhile: "HSET user:ada name theirs", refusal: CHANGED });
  await save(page, "Expiry name", { "Expires in": "3" });
  await save(page, "Edit name", { Value: "Ada Lovelace" });
  await sees(page, "#value tr", "Ada Lovelace3 days");
  await checkLook(page, "data-hash");
  await server(`HSET user:ada notes ${"n".repeat(20_000)}`);
  await press(page, "Refresh");
  await save(page, "Edit notes", {});
  await press(page, "Show 20 kB");
  await sees(page, "dialog pre", "nnn");
  await page.keyboard.press("Escape");
  await confirm(page, "Delete notes");
  await sees(page, "#value", "2 fields");

  await server("RPUSH list a b a");
  await show(page, "list", "3 elements");
  await save(page, "Edit 1", { Value: "B" }, { meanwhile: "LPUSH list first", refusal: CHANGED });
  await save(page, "Edit 2", { Value: "B" });
  await confirm(page, "Delete 3");
  await save(page, "Append", { Value: "last" });
  await sees(page, "#value tbody", /0first.*1a.*2B.*3last/);
}

async function lostReplies(page) {
  const dialog = page.locator("dialog.editor");
  async function saveInVain(key, text, name, command) {
    await show(page, key, text);
    await press(page, name);
    await input(dialog, "Value").fill("once");
    await loseReply(page, command);
    await click(dialog, "Save");
    await sees(dialog, "[role=alert]", "may still have taken effect");
    await click(dialog, "Save");
    await sees(page, "dialog h2", "Your earlier save may have taken effect. Save again?");
  }
  await server("RPUSH lost:list a", "HSET lost:hash field a");
  await saveInVain("lost:list", "1 element", "Append", "RPUSHX");
  await click(page.locator("dialog:not(.editor)"), "Cancel");
  await click(dialog, "Cancel");
  await sees(page, "#value", /2 elements.*0a.*1once/);
  await loseReply(page, "LREM");
  await confirm(page, "Delete 1");
  await sees(page, "#value [role=alert]", "may still have taken effect");
  await saveInVain("lost:hash", "1 field", "Edit field", "HSETEX");
  await click(page, "Save again");
  await sees(dialog, "[role=alert]", "perhaps by your earlier save");
  await click(dialog, "Cancel");
  await sees(page, "#value tr", "fieldonce");
}

/** Most of these commands would create the key again, with the new element alone and no expiry. */
async function expiredKeys(page) {
  for (const [creation, name, values] of [
    ["HSET brief a 1", "Add field", { Field: "b" }],
    ["RPUSH brief a", "Append", {}],
    ["SADD brief a", "Add member", { Member: "b" }],
    ["ZADD brief 1 a", "Add member", { Member: "b" }],
    ["ARSET brief 5 a", "Add element", {}],
    ["TS.ADD brief 1 1", "Add sample", { Value: "2" }],
    ["VADD brief VALUES 2 1 0 a", "Add element", { Element: "b", Vector: "0 1" }],
    ["CF.ADD brief a", "Add item", { Item: "b" }],
    ["FT.SUGADD brief a 1", "Add suggestion", { Suggestion: "b" }],
  ]) {
    await server(creation);
    await (name === "Add field" ? show(page, "brief", name) : press(page, "Refresh"));
    await save(page, name, values, { meanwhile: "PEXPIREAT brief 1", refusal: GONE });
    await holds("EXISTS brief", /:0/);
    await sees(page, "#value", "This key does not exist.");
  }
}

async function setsAndArrays(page) {
  await server("SADD set a", "EXPIRE set 9999", "ZADD scores 0.1 a inf b", `ARSET array ${BIG_INTEGER} far`);
  await show(page, "set", "1 member");
  await save(page, "Edit a", { Member: "b" });
  await sees(page, "#value", /1 member.*expires in.*bEdit/);
  await save(page, "Edit b", { Member: "c" }, { meanwhile: "SADD set c", refusal: EXISTS });
  await show(page, "scores", "2 members");
  await save(page, "Add member", { Member: "a" }, { refusal: EXISTS });
  await save(page, "Edit a", { Score: "1" }, { meanwhile: "ZINCRBY scores 0.2 a", refusal: CHANGED });
  await save(page, "Edit a", { Score: "1,5" }, { refusal: "Score must be a number" });
  await save(page, "Edit a", { Score: "1e999" }, { refusal: /not a valid float$/ });
  await save(page, "Edit a", { Score: "7" });
  await save(page, "Edit b", { Score: "5" });
  await sees(page, "#value tbody", /0b5.*1a7/);
  await server("ZADD scores 9 0");
  await enter(page, "From member", "0");
  await sees(page, "#value tbody tr:only-child", /^209/);
  await enter(page, "From rank", "1");
  await sees(page, "#value tbody", /^1a7.*209/);
  await show(page, "array", BIG_INTEGER);
  await save(page, "Add element", { Index: BIG_INTEGER }, { refusal: EXISTS });
  await save(page, "Add element", { Value: "near" });
  await confirm(page, `Delete ${BIG_INTEGER}`);
  await sees(page, "#value", /1 element.*0near/);
}

async function streams(page) {
  await save(page, "New key", { Key: "orders", Type: "stream", Field: MARKUP, Value: MARKUP });
  await save(page, "Add entry", { Field: "item", Value: "tea" });
  await save(page, "Add group", { Group: "packers", "After ID ($ for new entries, 0 for all)": "0" });
  await server(["XREADGROUP", "GROUP", "packers", MARKUP, "STREAMS", "orders", ">"]);
  await press(page, "packers");
  await sees(page, "dialog tr", `${MARKUP}2`);
  await sees(page, "dialog", "Deliveries");
  await picture(page, "data-group");
  await page.keyboard.press("Escape");
  await sees(page, "#value tr", "packers120");
  await checkLook(page, "data-stream");
}

async function documents(page) {
  const rest = JSON.stringify({ [ODD_NAME]: 1, [MARKUP]: MARKUP, lines: [{ item: "tea", count: 1 }, { item: "pot", count: 1 }] });
  await server(["JSON.SET", "cart", "$", `{"id":${BIG_INTEGER},"price":1.0,${rest.slice(1)}`], "EXPIRE cart 9999");
  const before = await server("JSON.GET cart");
  await show(page, "cart", BIG_INTEGER);
  await save(page, "Edit $", {});
  assert.equal(await server("JSON.GET cart"), before);
  await holds("TTL cart", /^:[1-9]/);
  await save(page, /^Edit .*a\.b/, { JSON: "2" });
  assert.ok((await server("JSON.GET cart")).includes(`${JSON.stringify(ODD_NAME)}:2`));
  await save(page, 'Edit $["id"]', { JSON: "new title" }, { refusal: "This is not valid JSON. Texts and names need double quotes" });
  await save(page, "Add $", { Name: "id", JSON: "1" }, { refusal: EXISTS });
  await press(page, '$["lines"]');
  await press(page, '$["lines"][0]');
  await save(page, 'Edit $["lines"][0]["count"]', { JSON: "2" }, { meanwhile: "JSON.ARRPOP cart $.lines 0", refusal: CHANGED });
  await confirm(page, 'Delete $["lines"][0]["count"]');
  await save(page, 'Add $["lines"]', { JSON: "null" });
  await holds("JSON.GET cart lines", /\[\{"item":"pot"\},null\]/);
  await checkLook(page, "data-json");
}

/** The arrays keep their lengths while their elements move. */
async function largeElements(page) {
  const texts = ["a", "b", "c"].map((it) => it.repeat(5000));
  await server(["JSON.SET", "texts", "$", JSON.stringify(texts)]);
  await show(page, "texts", "3 elements");
  await server("JSON.ARRPOP texts $ 0", "JSON.ARRAPPEND texts $ 1");
  await confirm(page, "Delete $[1]");
  await holds("JSON.ARRLEN texts", /:3/);
  await sees(page, "#value [role=alert]", CHANGED);
  await press(page, "Refresh");
  await confirm(page, "Delete $[1]");
  await holds("JSON.GET texts", /\["b+",1\]/);

  const posts = [...texts, "d".repeat(1_100_000)].map((text) => ({ likes: 0, text }));
  await server(["JSON.SET", "posts", "$", JSON.stringify(posts)]);
  await show(page, "posts", "4 elements");
  await press(page, "$[0]");
  const shift = ["EVAL", "redis.call('JSON.ARRAPPEND', KEYS[1], '.', redis.call('JSON.ARRPOP', KEYS[1], '.', 0))", "1", "posts"];
  await save(page, 'Edit $[0]["likes"]', { JSON: "1" }, { meanwhile: shift, refusal: CHANGED });
  await save(page, "Add $[0]", { Name: "new", JSON: "1" }, { meanwhile: shift, refusal: CHANGED });
  await save(page, 'Edit $[0]["likes"]', { JSON: "2" });
  await press(page, "$[1]");
  await confirm(page, 'Delete $[1]["likes"]');
  await sees(page, "#value [role=alert]", "too large to check");
  await holds("JSON.GET posts $[*].likes", /\[2,0,0,0\]/);
}

async function seriesAndVectors(page) {
  await save(page, "New key", { Key: "heat", Type: "time series" });
  await save(page, "Add sample", { "Timestamp (* for now)": "1000", Value: "0.1" });
  await save(page, "Add sample", { "Timestamp (* for now)": "1000", Value: "2" }, { refusal: "BLOCK" });
  await save(page, "Edit 1000", { Value: "21.5" });
  await sees(page, ".chart", "value 21.5");

  await server(["VADD", "vectors", "VALUES", "2", "1", "0", MARKUP, "NOQUANT", "M", "8"]);
  await show(page, "vectors", "2 dimensions");
  await save(page, "Add element", { Element: "north", Vector: "[0, 1]" });
  await save(page, "Add element", { Element: "north", Vector: "1 1" }, { refusal: EXISTS });
  await save(page, "Edit north", { Attributes: '{"cold":true}' });
  await save(page, "Edit north", { Attributes: "cold" }, { refusal: "This is not valid JSON" });
  await holds("VGETATTR vectors north", /cold/);
  await press(page, "Similar to north");
  await sees(page, "dialog tr", `${MARKUP}0.5000`);
  await page.keyboard.press("Escape");
}

async function sketches(page) {
  const answers = { Bloom: "probably", cuckoo: "probably", "count-min": "1 time", "top-k": "is among", "t-digest": "50%" };
  for (const [type, answer] of Object.entries(answers)) {
    const label = type === "t-digest" ? "Value" : "Item";
    await save(page, "New key", { Key: `sketch:${type}`, Type: type });
    await save(page, `Add ${label.toLowerCase()}`, { [label]: "7" });
    await page.getByRole("textbox", { name: label }).fill("7");
    await press(page, "Query");
    await sees(page, "#value [role=status]", answer);
    assert.equal(await page.locator("#value [role=alert]").count(), 0);
  }
  await picture(page, "data-sketch");
}

async function suggestions(page) {
  await save(page, "New key", { Key: "titles", Type: "suggestions", Suggestion: MARKUP });
  await sees(page, "#value td", MARKUP);
  await save(page, "Add suggestion", { Suggestion: "Refunds" });
  await sees(page, "#value", "2 suggestions");
  await enter(page, "Starts with", "ref");
  await sees(page, "#value tbody tr:only-child", "Refunds");
}

async function restrictions(page, open) {
  await server(`ACL SETUSER reader on >${password} ~user:* +@read +append -memory -coterie.watch`);
  const reader = await open(keyView("user:ada"), "reader");
  await sees(reader, "#value", "Ada Lovelace");
  await save(reader, "Add field", { Field: "new" }, { refusal: "NOPERM" });
  await save(reader, "Edit name", {}, { refusal: "NOPERM" });
  await sees(reader, "[role=treeitem]", "cartno access");
  await show(reader, "cart", "lacks the permission");
  await sees(reader, "#hidden-parts", "Live changes+coterie.watch");
  await server("ACL SETUSER reader ~list +eval +lset");
  await reader.reload();
  await show(reader, "list", "first");
  await confirm(reader, "Delete 0");
  await sees(reader, "#value [role=alert]", "lrem");
  await holds("LINDEX list 0", /first/);
  await reader.close();

  await server("CONFIG SET console-writes no");
  await page.reload();
  await sees(page, "main", "console-writes yes");
  for (const key of ["long", "user:ada", "array", "orders", "cart", "heat", "vectors", "sketch:top-k", "sketch:t-digest"]) {
    await show(page, key, "in memory");
    assert.equal(await page.locator("main [role=alert]").count(), 0, key);
    assert.equal(await page.locator("main button", { hasText: /^(New|Add|Edit|Delete|Rename|Expiry)/ }).count(), 0, key);
  }
  await have("allow writes");
  await page.reload();
  await settled(page);
}

/** Opens a key, and checks that this takes far fewer commands and bytes than reading it, or all keys, would. */
async function opensCheaply(page, key, text) {
  const responses = [];
  const record = (it) => it.url().endsWith("/api/commands") && responses.push(it);
  page.on("response", record);
  await show(page, key, text);
  page.off("response", record);
  const commands = responses.flatMap((it) => it.request().postDataJSON().commands).length;
  const bytes = responses.reduce((sum, it) => sum + Number(it.headers()["content-length"]), 0);
  assert.ok(commands > 0 && commands < 500 && bytes < 100_000, `${key} takes ${commands} commands and ${bytes} bytes`);
}

async function largeData(page) {
  const names = Array.from({ length: MANY }, (_, index) => `many:${index}`);
  const pairs = names.flatMap((name) => [name, "1"]);
  // The node's time limit is for a whole request.
  for (const it of [["MSET", ...pairs], ["HSET", "large:hash", ...pairs], ["RPUSH", "large:list", ...names]]) await server(it);
  const samples = names.flatMap((_, index) => ["large:series", String(1.7e12 + 1000 * index), Math.sin(index / 900).toFixed(2)]);
  await server(["JSON.SET", "large:json", "$", JSON.stringify(names)], "TS.CREATE large:series");
  await server(["TS.MADD", ...samples]);
  await opensCheaply(page, "large:hash", "20,000 fields");
  await enter(page, "Field or pattern", "many:19999");
  await sees(page, "#value td", "many:19999");
  await opensCheaply(page, "large:json", "many:49");
  await press(page, "Next page of $");
  await sees(page, "#value", "many:99");
  await server(["JSON.SET", "large:object", "$", JSON.stringify(Object.fromEntries(names.map((it) => [it, it])))]);
  await opensCheaply(page, "large:object", "List all 20,000 names");
  await enter(page, "Member of $", "many:777");
  await sees(page, "#value", '"many:777"');
  await opensCheaply(page, "large:series", "in buckets of");
  await checkLook(page, "data-series");
  await opensCheaply(page, "large:list", "many:49");
  await enter(page, "From index", "-1");
  await sees(page, "#value td", "many:19999");
  await opensCheaply(page, "many:1", "1 byte");
  await sees(page, "#keys", /Scanned about ([3-9](\.\d)?|1\d)% of 20,0\d\d keys/);
  await press(page, "Scan more");
  await sees(page, "#keys", /[23],\d{3} keys found/);
  await enter(page, "Prefix or pattern", "large:*s*");
  await page.locator("#keys select").selectOption("list");
  await settled(page);
  // The first round ends at the match, if that is late enough in the order of the keys.
  if (await page.getByText("Scan more").count()) await press(page, "Scan more");
  await sees(page, "#keys", "1 key found. The scan is complete.");
  await page.reload();
  assert.equal(await input(page, "Prefix or pattern").inputValue(), "large:*s*");
  assert.equal(await page.locator("#keys select").inputValue(), "list");

  for (let index = 0; index < 9; index++) await server(["RPUSH", "wide", ...Array(5).fill(String(index).repeat(400_000))]);
  await show(page, "wide", "Show 400 kB");
  await press(page, "Next page");
  await sees(page, "#value td", "2222");
}

async function liveChanges(page) {
  await show(page, "user:ada", "Ada Lovelace");
  await enter(page, "Prefix", "live:");
  await confirm(page, "Turn on the change log", "Turn on");
  await sees(page, "#changes", "Watching live:*");
  await server(["SADD", "live:flood", ...Array.from({ length: 1000 }, (_, index) => String(index))]);
  await sees(page, "#changes", "Skipped ahead");
  assert.ok((await page.locator("#changes tbody tr").count()) <= 200);
  await sees(page, "#changes", "Watching live:*");
  await server("SET other 1", ["SET", `live:${MARKUP}`, MARKUP]);
  await sees(page, "#changes tr", `live:${MARKUP}${MARKUP}`);
  assert.doesNotMatch(await page.innerText("#changes"), /other/);
  await checkLook(page, "data-changes");
}

/** Only the new leader can tell the view of the old one's last writes. */
async function failover(page) {
  const keys = Array.from({ length: 7 }, (_, index) => `live:${index}`);
  const writes = keys.map((key) => `SET ${key} failover NX`);
  await page.route("**/api/commands", (it) => it.abort());
  await sees(page, "#changes", "does not answer");
  await server(...writes.slice(0, 5));
  await have("kill the leader");
  await page.unroute("**/api/commands");
  // Writes are refused until there is a new leader. With NX, each takes effect once.
  for (const index of [5, 6]) await whileRunning([writes[index]], () => sees(page, "#changes tr", keys[index]));
  const rows = await page.locator("#changes tbody tr").allTextContents();
  const latest = rows.slice(0, rows.findIndex((it) => it.includes(MARKUP))).reverse();
  assert.deepEqual(latest.map((it) => it.match(/live:\d/)?.[0] ?? it), keys);
  await press(page, keys[6]);
  await sees(page, "#value pre", "failover");
  await server("SWAPDB 0 1");
  await sees(page, "#changes", "Skipped ahead, since the change log has a gap.");
}

await visit(async (open) => {
  const page = await open("data");
  const types = [keysAndStrings, jsonInStrings, hashesAndLists, setsAndArrays, streams, documents, largeElements, seriesAndVectors];
  const mishaps = [lostReplies, expiredKeys, restrictions];
  for (const step of [...types, sketches, suggestions, ...mishaps, largeData, liveChanges, failover]) await step(page, open);
});
