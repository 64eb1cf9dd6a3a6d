// Numbers with their units. A missing number is a dash.

export type Format = (value: number | null | undefined) => string;

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const tenths = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const hundredths = new Intl.NumberFormat("en", { maximumFractionDigits: 2 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** A line never breaks between the number and its unit. */
function optional(format: (value: number) => string): Format {
  return (value) => (value === null || value === undefined ? "–" : format(value).replace(" ", "\u00a0"));
}

export const count = optional(whole.format);

export const short = optional((value) => {
  if (value < 1) return hundredths.format(value);
  if (value < 10) return tenths.format(value);
  return value < 10_000 ? whole.format(value) : compact.format(value);
});

/** An estimated number of things. */
export const about = (value: number, noun: string) => `≈\u00a0${short(value)}\u00a0${noun}${value === 1 ? "" : "s"}`;

export const bytes = optional((value) => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.max(
    0,
    units.findLastIndex((_, index) => value >= 1024 ** index),
  );
  return `${short(value / 1024 ** power)} ${units[power]}`;
});

export const seconds = optional((value) => {
  if (value < 120) return `${short(value)} s`;
  if (value < 2 * 3600) return `${count(value / 60)} min`;
  return value < 2 * 86_400 ? `${count(value / 3600)} h` : `${count(value / 86_400)} days`;
});

export const millis = optional((value) => (value < 1000 ? `${short(value)} ms` : seconds(value / 1000)));
export const micros = optional((value) => millis(value / 1000));
export const traffic = optional((value) => `${bytes(value)}/s`);

/** Bytes per second in the decimal bit units of network links. */
export const bitRate = optional((value) => {
  const bits = value * 8;
  if (bits < 1e6) return `${short(bits / 1e3)} kbit/s`;
  return bits < 1e9 ? `${short(bits / 1e6)} Mbit/s` : `${short(bits / 1e9)} Gbit/s`;
});

/** Never rounds a part to all or nothing. */
export const percent = optional((share) => {
  if (share > 0 && share < 0.01) return "<1%";
  return share > 0.99 && share < 1 ? ">99%" : `${count(share * 100)}%`;
});

/** Marks a name as code for `Prose`. */
export const code = (name: string) => `\`${name}\``;

/** Marks the datacenters in a node's message, because a name such as "us" reads as a word. */
export function markDatacenters(text: string, dcs: { dc: string }[]): string {
  // A datacenter can also be named "a" or "1", so only a word that follows one of these can be a name.
  const candidates = /`[^`]*`|(?<=(?:\b(?:datacenter|in|from|reach|between|behind|and)|,) )[\w-]+/gi;
  return text.replace(candidates, (word) => (dcs.some(({ dc }) => dc === word) ? code(word) : word));
}

export const rateLimit: Format = (perSecond) => (perSecond ? `${count(perSecond)}/s` : "none");
export const perMille = optional((value) => percent(value / 1000));
export const plural = (value: number, noun: string) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
export const clock = (ms: number) => new Date(ms).toLocaleTimeString("en-GB");
export const timestamp = (time: string) => time.replace("T", " ").replace(/(\.\d+)?Z$/, " UTC");
export const secondsUntil = (time: string) => (Date.parse(time) - Date.now()) / 1000;
