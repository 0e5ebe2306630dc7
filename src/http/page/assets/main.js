// Keeps each part of the page up to date by itself, so that one that is refused or held up leaves the others alone.

import { showCluster, showEvents, showFigures, showFindings } from "./cluster.js";
import { byId, element, fill } from "./elements.js";
import { startKeyBrowser } from "./keys.js";
import { showLoad, showSlowLog } from "./load.js";
import { ask, reason } from "./requests.js";

const INTERVAL_MS = 2000;

/**
 * @template Answer
 * @param {string} name of the request
 * @param {(answer: Answer) => void} show
 * @param {string} place id of the element that tells of a failure
 * @param {string[]} others ids of the elements that are outdated then
 */
async function follow(name, show, place, others = []) {
  for (;;) {
    try {
      if (!document.hidden) show(await ask(name));
    } catch (error) {
      fill(place, element("p", "bad", reason(error)));
      for (const id of others) byId(id).classList.add("stale");
    }
    await new Promise((resolve) => setTimeout(resolve, INTERVAL_MS));
  }
}

follow("cluster", showCluster, "verdict", ["nodes", "partitions-summary", "map", "partitions", "moves"]);
follow("nodes", showFigures, "figures-failure");
follow("findings", showFindings, "findings");
follow("events", showEvents, "events");
for (const name of ["cluster-load", "load"]) follow(name, showLoad.bind(null, name), name);
follow("slow-log", showSlowLog, "slow-log");
startKeyBrowser();
