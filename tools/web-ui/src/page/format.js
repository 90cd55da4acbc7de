// Numbers, sizes and times as text.

export const count = number => number.toLocaleString("en");

export const counted = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

export const keys = (number, isPartial) => isPartial ? `${count(number)}+ keys` : counted(number, "key");

// Fewer decimals for larger numbers.
export const decimal = number => number.toLocaleString("en", {maximumFractionDigits: number < 1 ? 2 : number < 100 ? 1 : 0});

export function size(bytes) {
  const power = Math.max(0, Math.min(4, Math.floor(Math.log2(bytes || 1) / 10)));
  const amount = bytes / 1024 ** power;
  return `${+amount.toFixed(power > 0 && amount < 100 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

// As in "40 s", "12 min", "3 h 5 min" and "6 d".
export function duration(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000));
  const minutes = Math.round(seconds / 60);
  const hours = Math.floor(minutes / 60);
  if (seconds < 100) return `${seconds} s`;
  if (minutes < 60) return `${minutes} min`;
  if (hours >= 48) return `${Math.floor(hours / 24)} d`;
  return minutes % 60 ? `${hours} h ${minutes % 60} min` : `${hours} h`;
}

// Swedish dates have the order of ISO 8601. The zone is the browser's.
export const dateAndTime = time => new Date(time).toLocaleString("sv");

// Without the date, if that is today's.
export function clock(time) {
  const [date, timeOfDay] = dateAndTime(time).split(" ");
  return dateAndTime(Date.now()).startsWith(date) ? timeOfDay : `${date} ${timeOfDay}`;
}

// Imported revisions have no time.
export const moment = at => `${at.time ? `${clock(at.time)} · ` : ""}revision ${at.revision}`;

export const shortMoment = at => at.time ? clock(at.time) : `revision ${at.revision}`;
