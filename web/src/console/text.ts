/** The console's texts in the page's language. Those of the server, such as problems and findings, stay in English. */
import { translator } from '../page/phrases';
import { CHINESE } from './chinese';

export type Text = keyof typeof CHINESE;

export const t = translator(CHINESE);

/** A value of one of the API's enums. One that a later release adds is shown as it is. */
export const word = (value: string): string => (Object.hasOwn(CHINESE, value) ? t(value as Text) : value);
