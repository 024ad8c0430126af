/** Emotes and gifts that the page has pictures for. In messages they are written `[rose]` or `:rose:`. */

export const EMOTES: ReadonlyMap<string, string> = new Map(
  Object.entries({ smile: '😊', laugh: '😂', cry: '😭', clap: '👏', like: '👍', fire: '🔥', party: '🎉', heart: '❤️', rose: '🌹', rocket: '🚀' }),
);

/** A text with pictures for the emotes that have one. */
export function withEmotes(text: string): string {
  return text.replace(/\[\w+\]|:\w+:/g, (emote) => EMOTES.get(emote.slice(1, -1)) ?? emote);
}
