// Watches the promotion of a standby whose console needs a client certificate. The options are the certificate and its key.

import assert from "node:assert/strict";
import { address, have, options, press, sees, visit } from "./console.js";

const [certPath, keyPath] = options;

await visit(async (open, browser) => {
  // Chromium does not know the test's authority.
  const stranger = await browser.newPage({ ignoreHTTPSErrors: true });
  await assert.rejects(stranger.goto(address), /net::ERR_/);
  const clientCertificates = [{ origin: new URL(address).origin, certPath, keyPath }];
  const page = await open("overview", "default", { ignoreHTTPSErrors: true, clientCertificates });
  await sees(page, "#nodes li", "Primary regionlink up");
  await sees(page, "#session .badge", "standby");
  await page.getByRole("link", { name: "Data", exact: true }).click();
  await page.getByRole("treeitem", { name: "city" }).click();
  await sees(page, "#value pre", "Oslo");
  await sees(page, "main", "open the console of its primary");
  assert.equal(await page.locator("main button", { hasText: /^(New|Edit|Delete)/ }).count(), 0);

  await have("promote it");
  await press(page, "Edit");
  await page.locator("dialog textarea").fill("Bergen");
  await press(page, "Save");
  await sees(page, "#value pre", "Bergen");
  assert.equal(await page.locator("#session .badge").count(), 0);
});
