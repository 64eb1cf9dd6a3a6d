// What the serving node cannot know while it is cut off from nodes that may be running.

import type { DcOverview, Overview } from "../../api";

/** Whether `level` may work for the clients in `dc` even if the overview says that it fails. */
export function isUnknown({ node: own, nodes, dcs }: Overview, dc: DcOverview, level: string): boolean {
  if (nodes.find(({ node }) => node === own)?.dc === dc.dc) return false;
  return level === "LOCAL_QUORUM" ? dc.cut_off : dcs.some(({ cut_off }) => cut_off);
}
