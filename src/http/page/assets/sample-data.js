// Adds and removes the sample data: a small shop, with a key of every type.

import { pipeline, pipelineIfPermitted, run } from "./requests.js";

/** @typedef {(string | number)[]} Write */

export const [PREFIX, INDEX] = ["sample:", "sample:products"];

/** This key and value tell the sample from a user's own keys with the same names. */
const [MARKER, ABOUT] = [`${PREFIX}about`, "Sample data of the console. Its button 'Tour' removes them."];

/** Stands for the key in a write. */
const KEY = "<key>";
const CREATE_IF_MISSING = `if redis.call('EXISTS', KEYS[1]) == 1 then return redis.error_reply(KEYS[1] .. ' exists already') end
for _, write in ipairs(cjson.decode(ARGV[1])) do redis.call(unpack(write)) end`;

const COLORS = ["red", "green", "blue"];
const GOODS = { kitchen: ["kettle", "mug", "teapot"], outdoor: ["tent", "backpack", "lantern"], office: ["lamp", "notebook"] };
const PRODUCTS = Object.entries(GOODS)
  .flatMap(([category, goods]) => goods.flatMap((good) => COLORS.map((color) => ({ name: `${color} ${good}`, category }))))
  .map((it, index) => ({ ...it, price: 9.5 + ((index * 37) % 90), stock: { shop: index % 7, warehouse: (index * 13) % 50 } }));
const NAMES = PRODUCTS.map((it) => it.name);
const CITIES = Object.entries({ Lisbon: [-9.14, 38.72], Nairobi: [36.82, -1.29], Osaka: [135.5, 34.69] });

/** Returns the visitors of each quarter of an hour in the last day. */
const visitors = () =>
  Array.from({ length: 96 }, (_, at) => {
    const count = Math.round(90 - 60 * Math.cos(at / 15)) + (at ** 2 % 17);
    return [KEY, Date.now() - (95 - at) * 900_000, count];
  });

/** Returns each key with the writes that create it. */
function shop() {
  /** @type {Record<string, Write[]>} */
  const keys = {
    banner: [["SET", KEY, "Free shipping this month", "EX", 30 * 86_400]],
    bestsellers: [["ZADD", KEY, ...NAMES.flatMap((name, index) => [(index * 53) % 200, name])]],
    categories: [["SADD", KEY, ...Object.keys(GOODS)]],
    invoices: PRODUCTS.slice(0, 5).map((it, index) => ["ITEM.PUT", KEY, `invoice-${index + 1}`, `${it.name}: ${it.price}`]),
    orders: [
      ...NAMES.map((name, index) => ["XADD", KEY, "*", "product", name, "quantity", 1 + (index % 3)]),
      ["XGROUP", "CREATE", KEY, "shipping", 0],
      ["XREADGROUP", "GROUP", "shipping", "packer-1", "COUNT", 3, "STREAMS", KEY, ">"],
    ],
    restock: [["RPUSH", KEY, ...NAMES.slice(0, 6)]],
    shelf: [["ARSET", KEY, 0, ...NAMES.slice(0, 3)], ["ARSET", KEY, 10, ...NAMES.slice(3, 6)]],
    similar: PRODUCTS.map((it) => ["VADD", KEY, "VALUES", 3, it.price, it.stock.shop, it.stock.warehouse, it.name]),
    stores: [["GEOADD", KEY, ...CITIES.flatMap(([city, position]) => [...position, city])]],
    visitors: [["TS.CREATE", KEY], ["TS.MADD", ...visitors().flat()]],
    "stats:coupons": [["CF.ADD", KEY, "WELCOME10"]],
    "stats:open-days": [["BITFIELD", KEY, "SET", "u28", 0, 0xf9f3e7c]],
    "stats:prices": [["TDIGEST.CREATE", KEY], ["TDIGEST.ADD", KEY, ...PRODUCTS.map((it) => it.price)]],
    "stats:searches": [["TOPK.RESERVE", KEY, 5], ["TOPK.ADD", KEY, ...NAMES.flatMap((it) => it.split(" "))]],
    "stats:sold": [["BF.MADD", KEY, ...NAMES]],
    "stats:unique": [["PFADD", KEY, ...NAMES]],
    "stats:views": [["CMS.INITBYDIM", KEY, 200, 4], ["CMS.INCRBY", KEY, ...NAMES.flatMap((name, index) => [name, index + 1])]],
  };
  for (const [index, it] of PRODUCTS.entries()) keys[`product:${index + 1}`] = [["JSON.SET", KEY, "$", JSON.stringify(it)]];
  for (const [index, [city]] of CITIES.entries()) keys[`customer:${index + 1}`] = [["HSET", KEY, "city", city, "orders", 8]];
  return Object.entries(keys).map(([name, writes]) => ({ key: PREFIX + name, writes }));
}

const hasIndex = async () => (await run("FT._LIST")).items.some((it) => it.text === INDEX);

export const hasSample = async () => (await pipelineIfPermitted([["GETRANGE", MARKER, 0, ABOUT.length]]))[0].text === ABOUT;

export async function addSample() {
  const keys = shop();
  const isTaken = (await run("EXISTS", ...keys.map((it) => it.key))).number > 0 || (await hasIndex());
  if (isTaken || (await run("SET", MARKER, ABOUT, "NX")).isNull) {
    throw new Error(`Nothing was added: some of the sample's names under ${PREFIX} are in use in this database.`);
  }
  const schema = "$.name AS name TEXT $.category AS category TAG $.price AS price NUMERIC SORTABLE".split(" ");
  await run("FT.CREATE", INDEX, "ON", "JSON", "PREFIX", 1, `${PREFIX}product:`, "SCHEMA", ...schema);
  const scripts = keys.map(({ key, writes }) => {
    const words = writes.map((write) => write.map((word) => (word === KEY ? key : String(word))));
    return ["EVAL", CREATE_IF_MISSING, 1, key, JSON.stringify(words)];
  });
  for (const reply of await pipeline(scripts)) reply.checked();
}

/** Removes the marker last, so that a removal that fails can be repeated. */
export async function removeSample() {
  if (!(await hasSample())) throw new Error("This database has no sample data.");
  if (await hasIndex()) await run("FT.DROPINDEX", INDEX);
  await run("UNLINK", ...shop().map((it) => it.key));
  await run("UNLINK", MARKER);
}
