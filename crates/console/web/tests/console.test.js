// The groups share one cluster, so those that disturb it come last.

import { after, before, describe } from "node:test";
import { executablePath } from "../scripts/lib/browser.js";
import { access } from "./access.js";
import { clients } from "./clients.js";
import { data } from "./data.js";
import { drafts } from "./drafts.js";
import { expiry } from "./expiry.js";
import { start, stop } from "./fixture.js";
import { indexes } from "./indexes.js";
import { operations } from "./operations.js";
import { pages } from "./pages.js";
import { tls } from "./tls.js";
import { values } from "./values.js";

describe("console", { skip: !executablePath && "browser tests skipped: chromium is not on PATH" }, () => {
  before(start);
  after(stop);
  describe("pages", pages);
  describe("data", data);
  describe("values", values);
  describe("indexes", indexes);
  describe("expiry", expiry);
  describe("drafts", drafts);
  describe("access", access);
  describe("clients", clients);
  describe("tls", tls);
  describe("operations", operations);
});
