/** The message box, with the message that it replies to and the tray of emotes and gifts. */
import { byId, makeButton } from '../page/element';
import { t } from '../page/language';
import { EMOTES } from './emotes';
import type { Item } from './frames';
import { giftLabel, quoteOf } from './line';

export class Composer {
  readonly box = byId('talk-text', HTMLInputElement);
  private readonly reply = byId('talk-reply', HTMLButtonElement);
  private readonly tray = byId('talk-tray', HTMLElement);
  private readonly more = byId('talk-more', HTMLButtonElement);
  private quoted: Item | undefined;
  private gifts = '';

  /** `send` resolves with whether the message was taken. */
  constructor(private readonly send: (text: string, replyTo?: string) => Promise<boolean>) {
    byId('talk-form', HTMLFormElement).addEventListener('submit', (event) => {
      event.preventDefault();
      void this.submit();
    });
    this.reply.addEventListener('click', () => this.replyTo(undefined));
    this.more.addEventListener('click', () => this.showTray(Boolean(this.tray.hidden)));
    // A keyboard needs the room of the tray.
    this.box.addEventListener('focus', () => this.showTray(false));
    this.box.addEventListener('keydown', ({ key, isComposing }) => {
      if (key === 'Escape' && !isComposing) this.quote(undefined);
    });
    for (const [name, picture] of EMOTES) {
      const button = makeButton('quiet', picture, () => (this.box.value += this.box.disabled ? '' : picture));
      byId('talk-emotes', HTMLElement).appendChild(button).setAttribute('aria-label', t(name));
    }
  }

  replyTo(item: Item | undefined): void {
    this.quote(item);
    this.box.focus();
  }

  /** Offers the gifts of a list with commas. */
  offer(gifts: string, give: (gift: string) => void): void {
    if (gifts === this.gifts) return;
    this.gifts = gifts;
    const names = gifts.split(',').map((gift) => gift.trim()).filter((gift) => gift !== '');
    byId('talk-gifts', HTMLElement).replaceChildren(...names.map((gift) => makeButton('small', giftLabel(gift), () => give(gift))));
  }

  private quote(item: Item | undefined): void {
    this.quoted = item;
    this.reply.hidden = item === undefined;
    this.reply.replaceChildren(`✕ ${t('Reply')} `, ...quoteOf(item));
  }

  private showTray(isShown: boolean): void {
    this.tray.hidden = !isShown;
    this.more.setAttribute('aria-expanded', String(isShown));
    if (isShown) this.tray.querySelector('button')?.focus();
  }

  private async submit(): Promise<void> {
    const [text, { quoted }] = [this.box.value.trim(), this];
    if (text === '') return;
    this.box.value = '';
    this.quote(undefined);
    if ((await this.send(text, quoted?.id)) || this.box.value !== '') return;
    // What was refused can be changed and sent again.
    this.box.value = text;
    this.quote(quoted);
  }
}
