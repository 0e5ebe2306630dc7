// Looks at the console at the end of the tutorial, where one node of `coterie-ctl local` was restarted by hand.

import assert from "node:assert/strict";
import { answer, sees, visit } from "./console.js";

await visit(async (open) => {
  const page = await open("overview");
  await sees(page, "#verdict", "Healthy The data survives the failure of any 1 node.");
  // The verdict does not wait for the findings.
  assert.deepEqual((await answer(page, "findings")).filter((it) => it.check === "settings"), []);
});
