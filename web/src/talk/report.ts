/** The dialog in which a viewer reports the room or a message. */
import { byId } from '../page/element';
import { t } from '../page/language';
import type { Item } from './frames';
import { REASONS, quoteOf } from './line';

/** Opens it; `send` is called unless the viewer cancels. */
export function askForReport(message: Item | undefined, send: (reason: string, note: string) => void): void {
  const [dialog, form] = [byId('report', HTMLDialogElement), byId('report-form', HTMLFormElement)];
  const [reason, note] = [byId('report-reason', HTMLSelectElement), byId('report-note', HTMLInputElement)];
  byId('report-subject', HTMLElement).replaceChildren(...(message === undefined ? [t('This room')] : quoteOf(message)));
  reason.replaceChildren(...[...REASONS].map(([value, label]) => new Option(t(label), value)));
  form.reset();
  form.onsubmit = () => send(reason.value, note.value);
  byId('report-cancel', HTMLButtonElement).onclick = () => dialog.close();
  dialog.showModal();
}
