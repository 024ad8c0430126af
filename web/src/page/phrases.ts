/** Texts with named values, as in `Ban {user}`, for components. The compiler rejects a text that has no translation. */

export type Values = Readonly<Record<string, string | number>>;

/** A function that gives an English text, or its entry in `chinese` on a page in that language. */
export function translator<Text extends string>(chinese: Readonly<Record<Text, string>>): (text: Text, values?: Values) => string {
  return (text, values = {}) => {
    const isChinese = typeof document !== 'undefined' && document.documentElement.lang.startsWith('zh');
    return (isChinese ? chinese[text] : text).replace(/\{(\w+)\}/g, (_, name: string) => String(values[name]));
  };
}
