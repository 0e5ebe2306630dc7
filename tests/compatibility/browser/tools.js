// Uses the command line, the search view and the reference of the HTTP API, and checks that another origin's page can't.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { address, checkLook, have, MARKUP, password, picture, press, sees, server, tabTo, visit } from "./console.js";

const commandInput = (page) => page.getByRole("combobox", { name: "Command" });
const textbox = (page, name) => page.getByRole("textbox", { name, exact: true });
const hasFocus = (locator) => locator.evaluate((it) => it === document.activeElement);
const QUOTED_MARKUP = JSON.stringify(MARKUP);

async function go(page, place) {
  await page.evaluate((hash) => {
    location.hash = hash;
    return new Promise((resolve) => addEventListener("hashchange", () => resolve(), { once: true }));
  }, place);
}

/** Enters a line, answers the question that it must raise if there is an answer, and returns the reply. */
async function enter(page, line, answer) {
  await page.fill("[role=combobox]", line);
  await page.keyboard.press("Enter");
  if (answer) await page.locator("dialog button", { hasText: answer }).press("Enter");
  return page.textContent("[role=log] article:last-child pre");
}

async function replies(page, steps) {
  for (const [line, expected, answer] of steps) {
    (expected instanceof RegExp ? assert.match : assert.equal)(await enter(page, line, answer), expected);
  }
}

/** Calls a function of one of the console's modules with each list of arguments. */
const callEach = (page, file, name, calls) =>
  page.evaluate(async ([file, name, calls]) => {
    const module = await import(`./${file}`);
    return calls.map((it) => module[name](...it));
  }, [file, name, calls]);

async function addData() {
  const schema = "name TEXT color TAG price NUMERIC SORTABLE shape VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
  const shoes = Array.from({ length: 25 }, (_, at) => [
    ...["HSET", `shoe:${at}`, "name", at === 7 ? MARKUP : `Running shoe ${at}`, "color", at === 3 ? "a} | {red" : "red"],
    ...["price", `${10 * at}`, "shape", Float32Array.of(at, 0).buffer],
  ]);
  await server(
    `FT.CREATE shoes PREFIX 1 shoe: SCHEMA ${schema}`,
    ["FT.CREATE", MARKUP, ..."ON JSON PREFIX 1 doc: SCHEMA $.tags[*] AS tags TAG $.id AS id NUMERIC $.notes[*] AS notes TEXT".split(" ")],
    "FT.CREATE lines ON ITEM PREFIX 1 cart SCHEMA $.price AS price NUMERIC",
    ...shoes,
    "HSET shoe:odd price much",
    `JSON.SET doc:1 $ {"id":9007199254740993,"tags":["a,{","b"]}`,
    ["JSON.SET", "doc:2", "$", `{"notes":["red kettles","tea"]}`],
    `HSET cart/7 line {"price":30}`,
    ["RPUSH", "long", ...Array(1500).fill("x")],
    "SETRANGE wide 200000 x",
    `ACL SETUSER reader on >${password} ~shoe:* +@read +set -ft._list`,
  );
}

async function completion(page) {
  const input = commandInput(page);
  await tabTo(page, input);
  await page.keyboard.type("xin");
  await sees(page, "[role=option]", "XINFO");
  for (const key of ["Tab", "ArrowDown", "ArrowDown"]) await page.keyboard.press(key);
  await sees(page, `#${await input.getAttribute("aria-activedescendant")}`, "GROUPS");
  await picture(page, "commands-completion");
  await page.keyboard.press("Enter");
  await sees(page, "#syntax", "XINFO GROUPS key");
  await input.fill("set k v kee");
  await page.keyboard.press("Tab");
  assert.equal(await input.inputValue(), "set k v KEEPTTL ");
  await page.keyboard.press("Tab");
  assert.ok(!(await hasFocus(input)), "Tab leaves the input");
  const pasted = [["DEL a\nGET b"], ["GET a\n"], ["SET a '{\n}'"]];
  assert.deepEqual(await callEach(page, "command-words.js", "hasSeveralCommands", pasted), [true, false, false]);
}

async function commands(page) {
  await replies(page, [
    ["GET wide", /… \(68,929 more bytes\)$/],
    ["LRANGE long 0 -1", /1000\) "x"\n… \(500 more elements\)$/],
  ]);
  await commandInput(page).fill("clear");
  await page.keyboard.press("Enter");
  await replies(page, [
    [String.raw`RPUSH words "\xff\x00\n\"" 'it\'s \n' "" à a"b c"`, "(integer) 5"],
    ["LRANGE words 0 -1", String.raw`1) "\xff\x00\n\""|2) "it's \\n"|3) ""|4) "à"|5) "ab c"`.replaceAll("|", "\n")],
    [`ECHO "a"b`, /quote is not closed/],
    ["CLIENT LIST", /(# 127\.0\.0\.1:.*){3}/s],
    ["SUBSCRIBE news", /needs a connection/],
    ["help set", /^SET key value \[NX \| XX/],
    ["HGETALL shoe:odd", `1# "price" => "much"`],
    ["JSON.GET doc:1", `{\n  "id": 9007199254740993,\n  "tags": [\n    "a,{",\n    "b"\n  ]\n}`],
    [`ECHO ${QUOTED_MARKUP}`, QUOTED_MARKUP],
  ]);
  await sees(page, "article:last-child .number", /\d .?s/);
  await checkLook(page, "commands");
  await replies(page, [["SELECT 99999", /from 0 to/], ["SELECT 1", "OK"], ["EXISTS words", "(integer) 0"], ["SELECT 0", "OK"]]);
  assert.ok(await hasFocus(commandInput(page)));
}

async function questions(page) {
  const risky = `DEL,UNLINK,FLUSHALL,SWAPDB,RENAME,LTRIM,XTRIM,XADD S MAXLEN,EXPIRE,SUNIONSTORE,SORT L STORE,JSON.DEL,TS.DEL,VREM,
    FT.DROPINDEX,FT.CONFIG SET,EVAL,FCALL,ITEM.CALL,SCRIPT FLUSH,CONFIG SET,ACL DELUSER,SHUTDOWN,
    COTERIE.NODE REMOVE`.split(/,\s*/);
  const lines = [...risky, ..."GET,SET,HSET,XADD,SORT,EXPIRETIME,EVAL_RO,INFO,CONFIG GET,SLOWLOG GET,FT._LIST".split(",")];
  const risks = await callEach(page, "command-risks.js", "riskOf", lines.map((it) => [it.split(" ")]));
  assert.deepEqual(lines.filter((_, at) => risks[at]), risky);
  await replies(page, [
    [String.raw`"d\x65l" words`, "Not run.", "Cancel"],
    ["MULTI", "OK"],
    ["INCR count", "QUEUED"],
    ["DEL words", "QUEUED"],
    ["EXEC", /still open/, "Cancel"],
  ]);
  await go(page, "api");
  await go(page, "commands?line=INCR+count");
  assert.equal(await commandInput(page).inputValue(), "INCR count");
  await sees(page, "[role=log]", "DEL words");
  assert.equal(await server("EXISTS count", "EXISTS words"), ":0\r\n:1\r\n");
  await replies(page, [
    ["EXEC", "1) (integer) 1\n2) (integer) 1", "Run"],
    ["MULTI", "OK"],
    ["INCR count", "QUEUED"],
    ["SELECT 1", "QUEUED"],
    ["EXEC", /^\(error\)/],
    ["GET count", `"1"`],
  ]);
}

async function overwriting(page) {
  await server("HSET person name Ada", `JSON.SET order $ {"count":1,"lines":[1]}`);
  await commandInput(page).fill("SET person 1");
  await page.keyboard.press("Enter");
  await sees(page, "dialog", "It replaces a whole value of the type hash.");
  await press(page, "Cancel");
  const lines = ["setex person 9 1", "MSET a 1 person 1", "MSETEX 2 a 1 person 1", "JSON.SET order $ 1", "JSON.SET order .lines 1"];
  await replies(page, [...lines, "JSON.MSET order $.count 5 order $.lines 1"].map((it) => [it, "Not run.", "Cancel"]));
  await replies(page, [
    ["SET person 1 NX", "(nil)"],
    ["MSET name person", "OK"],
    ["SET name other", "OK"],
    ["JSON.SET order $.count 2", "OK"],
    ["JSON.SET order .new {}", "OK"],
    ["JSON.SET fresh $ {}", "OK"],
    ["JSON.SET person $ 1", /^\(error\) .*wrong/i],
    ["MULTI", "OK"],
    ["SET person 1", "QUEUED"],
    ["EXEC", /still open/, "Cancel"],
    ["DISCARD", "OK"],
  ]);
  assert.match(await server("HGET person name", "JSON.GET order"), /Ada.*\{"count":2,"lines":\[1\],"new":\{\}\}/s);
  await replies(page, [["SET person 1", "OK", "Run"]]);
}

async function recall(page) {
  const secret = ["AUHT x", "HELLO 3 AUTH a x", "ACL SETUSER a >x", "CONFIG SET masterauth x", "CONFIG STE a x", `SET "x`];
  const judged = await callEach(page, "command-risks.js", "mayHoldPassword", secret.map((it) => [it]));
  assert.deepEqual(secret.filter((_, at) => !judged[at]), []);
  await enter(page, "AUTH sesame");
  assert.doesNotMatch(await page.evaluate(() => JSON.stringify([sessionStorage, localStorage])), /sesame/);
  await page.reload();
  await commandInput(page).fill("GET draft");
  await sees(page, "#syntax", "GET key");
  for (const [key, line] of [["Up", "GET count"], ["Up", "EXEC"], ["Down", "GET count"], ["Down", "GET draft"]]) {
    await page.keyboard.press(`Arrow${key}`);
    assert.equal(await commandInput(page).inputValue(), line);
  }
}

/** Returns the cells of the results, once their number is shown. */
async function found(page, count) {
  await sees(page, "[role=status]", new RegExp(`^${count} document`));
  return page.locator("[aria-label=Results] tbody tr").evaluateAll((rows) => rows.map((it) => it.innerText.split("\t")));
}

async function ask(page, name, value) {
  await textbox(page, name).fill(value);
  await page.keyboard.press("Enter");
}

async function search(page) {
  await go(page, "search?index=shoes&query=@price:[0+inf]");
  await sees(page, "td", "2 × FLOAT32");
  assert.ok(await page.getByRole("region", { name: "Results" }).isHidden(), "a link runs no query");
  await page.getByLabel("Sort by").selectOption("price");
  await page.getByLabel("Order").selectOption("DESC");
  await textbox(page, "Query").press("Enter");
  assert.deepEqual((await found(page, "1–20 of 25"))[17], ["shoe:7", MARKUP, "red", "70"]);
  await page.reload();
  assert.equal((await found(page, "1–20 of 25"))[17][0], "shoe:7");
  const next = page.getByRole("button", { name: "Next" });
  await tabTo(page, next);
  await page.keyboard.press("Enter");
  assert.equal((await found(page, "21–25 of 25"))[0][0], "shoe:4");
  assert.ok(await hasFocus(next));
  await page.getByLabel("Sort by").selectOption("Best match");
  await press(page, "Tag in color");
  await ask(page, "$tag", "a} | {red");
  assert.equal((await found(page, "1"))[0][0], "shoe:3");
  await page.getByRole("link", { name: "shoe:3" }).click();
  await sees(page, "#value", "Running shoe 3");
  await page.goBack();
  assert.equal((await found(page, "1"))[0][0], "shoe:3");
  assert.equal(await textbox(page, "$tag").inputValue(), "a} | {red");
  await press(page, "Word in name");
  await ask(page, "$word", "run");
  await found(page, "1–20 of 25");
  await sees(page, "td mark", "Running");
  await ask(page, "Query", "@price:[70 70] ~img");
  assert.deepEqual(await found(page, "1"), [["shoe:7", MARKUP, "red", "70"]]);
  await sees(page, "td mark", "img");
  await server(["HSET", "shoe:long", "name", `${"very ".repeat(100)}light ${"and ".repeat(100)}`, "color", "blue"]);
  await ask(page, "Query", "light");
  await sees(page, "td:has(mark)", /^… (very )+light( and)+ …$/);
  await ask(page, "Query", "@color:{blue}");
  await sees(page, "td", /^(very )+… \(706 more bytes\)$/);
  await server("DEL shoe:long");
  await ask(page, "Query", "@nothing:[");
  await sees(page, "[role=status]", "failed");
}

async function vectors(page) {
  await press(page, "Nearest by shape");
  await ask(page, "$vector", "1 2 3");
  await sees(page, "[role=alert]", "needs 2 numbers");
  await ask(page, "$vector", "[7, 0.5]");
  assert.deepEqual((await found(page, "10"))[0].slice(0, 2), ["shoe:7", "0.25"]);
  await checkLook(page, "search");
  await page.getByRole("link", { name: "Open in the command line" }).click();
  assert.match(await enter(page, await commandInput(page).inputValue()), /"shoe:7".*"0\.25"/s);
  const calls = ["FLOAT16", "BFLOAT16", "INT8"].map((type) => ["0 1 -3", { type, dimensions: 3 }]);
  const encoded = await callEach(page, "search-vectors.js", "vectorBytes", calls);
  assert.deepEqual(encoded.map((it) => Buffer.from(it).toString("hex")), ["0000003c00c2", "0000803f40c0", "0001fd"]);
}

async function otherDocuments(page) {
  await go(page, `search?${new URLSearchParams({ index: MARKUP })}`);
  await press(page, "All documents");
  assert.deepEqual((await found(page, "2")).sort(), [["doc:1", "a,{, b", "9007199254740993", ""], ["doc:2", "", "", "red kettles, tea"]]);
  await ask(page, "Query", "kettle");
  assert.deepEqual(await found(page, "1"), [["doc:2", "", "", "red kettles, tea"]]);
  await sees(page, "td mark", /^kettles$/);
  await page.getByRole("combobox", { name: "Index" }).selectOption("lines");
  await page.reload();
  await press(page, "Range of price");
  assert.equal(await page.getByRole("link", { name: "cart%2F7/line" }).getAttribute("href"), `#data?key=${btoa("cart/7")}`);
}

async function send(page, status, answer) {
  await page.locator("form button").press("Enter");
  if (answer) await press(page.getByRole("dialog"), answer);
  if (status) await sees(page, "[aria-label=Response] b", status);
}

async function api(page) {
  const [key, value] = ["it's/a key?", `@${MARKUP} $HOME \\`];
  await go(page, "api");
  await page.getByRole("button", { name: "PUT /api/v1/kv/{key}" }).press("Enter");
  await sees(page, "[aria-label='Request body']", "value_base64");
  await send(page, "200", "Send");
  assert.match(await server("GET city"), /Oslo/);
  await textbox(page, "key").fill(key);
  await page.getByLabel("Content-Type").selectOption("application/octet-stream");
  await textbox(page, "Body").fill(value);
  const printing = (await page.textContent(".curl")).replace(/^curl/, "printf '%s\\n'");
  const words = execFileSync("sh", ["-c", printing], { encoding: "utf8" }).split("\n");
  assert.ok(words.includes(value) && words.some((it) => it.endsWith("/api/v1/kv/it's%2Fa%20key%3F")), words.join(" "));
  await send(page, "200", "Send");
  await sees(page, "[aria-label=Response]", key);
  await checkLook(page, "api");
  await press(page, "DELETE /api/v1/kv/{key}");
  await send(page, undefined, "Cancel");
  await press(page, "GET /api/v1/kv/{key}");
  await send(page, "200");
  await sees(page, "[aria-label=Response]", /etag: .*"value": "Oslo"/is);
  await ask(page, "key", key);
  await sees(page, "[aria-label=Response]", "<script>");
  await ask(page, "key", "wide");
  await sees(page, "[aria-label=Response]", "cut off");
  // Every operation can be shown.
  await page.locator("[aria-label=Operations] button").evaluateAll((all) => all.forEach((it) => it.click()));
  assert.equal(await page.getByRole("alert").count(), 0);
}

async function restricted(page) {
  await sees(page, "#syntax", "could not run");
  await replies(page, [
    ["HGET shoe:1 price", `"10"`],
    ["GET city", /NOPERM/],
    ["DEL shoe:1", /NOPERM/, "Run"],
    ["MULTI", "OK"],
    ["SET shoe:new 1", "QUEUED"],
    ["EXEC", /NOPERM/, "Run"],
    ["EXISTS shoe:new", "(integer) 0"],
  ]);
  await go(page, "search");
  await sees(page, "#hidden-parts", "+ft._list");
  await go(page, "api");
  await press(page, "GET /api/v1/kv/{key}");
  await send(page, "403");
  await page.close();
}

/** Has a page post a body by `fetch`, with and without a preflight, and then by a form. */
async function postFrom(page, url, content) {
  const answered = page.waitForResponse((it) => it.url() === url && it.request().isNavigationRequest());
  await page.evaluate(async ([action, body]) => {
    const request = { method: "POST", credentials: "include", headers: { "Content-Type": "application/json" }, body };
    await Promise.allSettled(["cors", "no-cors"].map((mode) => fetch(action, { ...request, mode })));
    // The form puts the `=` back, so that it sends valid JSON.
    const [name, value] = body.split(/=(.*)/);
    Object.assign(document.querySelector("input"), { name, value });
    Object.assign(document.querySelector("form"), { action });
  }, [url, JSON.stringify(content)]);
  await page.click("button");
  assert.equal((await answered).status(), 403);
  await sees(page, "body", "another site");
}

async function otherOrigin(browser) {
  const html = `<iframe src="${address}"></iframe><form method="post" enctype="text/plain"><input><button>Post</button></form>`;
  const site = createServer((_, response) => response.setHeader("Content-Type", "text/html").end(html)).unref();
  await once(site.listen(0, "127.0.0.1"), "listening");
  const page = await browser.newPage({ httpCredentials: { username: "default", password } });
  page.setDefaultTimeout(90_000);
  assert.equal((await page.goto(`${address}api/session`)).status(), 200);
  const posts = {
    commands: { commands: [["SET", "foreign", "1"].map(btoa)] },
    try: { method: "PUT", target: "/api/v1/kv/foreign", body: "=" },
  };
  for (const [route, content] of Object.entries(posts)) {
    await page.goto(`http://127.0.0.1:${site.address().port}/`);
    assert.equal(await page.frameLocator("iframe").locator("#views").count(), 0);
    await postFrom(page, `${address}api/${route}`, content);
    assert.equal(await server("EXISTS foreign"), ":0\r\n");
    // The same request works without the other origin.
    await page.request.post(`${address}api/${route}`, { data: content, headers: { Connection: "close" } });
    assert.equal(await server("DEL foreign"), ":1\r\n");
  }
  const unframed = await page.request.get(address);
  assert.match(await unframed.text(), /id="views"/);
  assert.match(unframed.headers()["content-security-policy"], /frame-ancestors 'none'/);
  await page.close();
  site.close();
}

async function readOnly(page) {
  await server("CONFIG SET console-writes no");
  await page.reload();
  await press(page, "PUT /api/v1/kv/{key}");
  assert.ok(await page.getByRole("button", { name: "Send" }).isDisabled());
  await press(page, "POST /api/v1/keys/read");
  await send(page, "200");
  await go(page, "search?index=lines");
  await press(page, "All documents");
  await found(page, "1");
  await go(page, "commands");
  await replies(page, [["SET city Rome", /read-only/], ["GET city", `"Oslo"`], ["HELP GET", /^GET key/]]);
  await have("allow writes");
  await page.locator("#session .badge").waitFor({ state: "detached" });
}

async function failover(page) {
  await have("kill the leader");
  // Until there is a new leader, each attempt must end in a visible error.
  const deadline = Date.now() + 120_000;
  for (let reply; (reply = await enter(page, "SET city Bergen")) !== "OK"; ) {
    assert.ok(reply.startsWith("(error) ") && Date.now() < deadline, reply);
  }
  // A query needs the leaders of all other partitions too.
  while (!(await server("FT.SEARCH shoes *").catch(() => false))) assert.ok(Date.now() < deadline, "queries work again");
  await go(page, "api");
  await press(page, "GET /api/v1/kv/{key}");
  await send(page, "200");
  await sees(page, "[aria-label=Response]", "Bergen");
  await go(page, "search?index=shoes");
  await press(page, "All documents");
  await found(page, "1–20 of 25");
  await go(page, "commands");
  await have("kill this one");
  await replies(page, [["INCR count", /may still have taken effect/]]);
}

await visit(async (open, browser) => {
  // An empty server would offer the tour.
  await server("SET city Paris");
  const page = await open("search");
  await sees(page, "h2", "No indexes yet");
  await picture(page, "search-empty");
  await addData();
  await go(page, "commands");
  for (const step of [completion, commands, overwriting, questions, recall, search, vectors, otherDocuments, api]) await step(page);
  await restricted(await open("commands", "reader"));
  await otherOrigin(browser);
  await readOnly(page);
  await failover(page);
});
