/**
 * A menu of the control bar: a button that opens a group of radio buttons.
 *
 * In: options, clicks. Out: the value chosen, to the caller. Keyboards and screen readers know their way around native
 * radio buttons.
 */
import { byId, make } from '../page/element';
import { t } from '../page/language';

export interface Option {
  readonly value: string;
  readonly label: string;
  readonly detail: string;
  /** Why it cannot be chosen; null if it can. */
  readonly obstacle: string | null;
}

export class Menu {
  private readonly button: HTMLButtonElement;
  private readonly label: HTMLElement;
  private readonly menu: HTMLElement;
  private options: readonly Option[] = [];
  private inputs = new Map<string, HTMLInputElement>();

  /** `name` is the id of the button, and the start of those of its label and its menu. */
  constructor(
    private readonly name: string,
    private readonly onChoice: (value: string) => void,
  ) {
    this.button = byId(name, HTMLButtonElement);
    this.label = byId(`${name}-label`, HTMLElement);
    this.menu = byId(`${name}-menu`, HTMLElement);
    this.button.addEventListener('click', () => this.open(!this.isOpen));
    document.addEventListener('pointerdown', (event) => {
      if (!(event.target instanceof Node) || !this.isOpen) return;
      if (!this.menu.contains(event.target) && !this.button.contains(event.target)) this.open(false);
    });
  }

  get isOpen(): boolean {
    return !this.menu.hidden;
  }

  /** Offers these options instead of those before. */
  offer(options: readonly Option[]): void {
    if (JSON.stringify(options) === JSON.stringify(this.options)) return;
    this.options = options;
    for (const input of this.inputs.values()) input.closest('label')?.remove();
    this.inputs = new Map();
    this.menu.append(...options.map((option) => this.element(option)));
  }

  /** Shows what is chosen, and what to call it. */
  show(value: string, label: string): void {
    this.label.textContent = t(label);
    const input = this.inputs.get(value);
    if (input) input.checked = true;
  }

  close(): void {
    if (!this.isOpen) return;
    this.open(false);
    this.button.focus();
  }

  private open(open: boolean): void {
    this.menu.hidden = !open;
    this.button.setAttribute('aria-expanded', String(open));
    if (open) this.menu.querySelector<HTMLInputElement>('[type=radio]:checked')?.focus();
  }

  private element({ value, label, detail, obstacle }: Option): HTMLLabelElement {
    const option = make('label', 'option');
    const input = make('input');
    input.type = 'radio';
    input.name = this.name;
    input.value = value;
    input.disabled = obstacle !== null;
    input.addEventListener('change', () => this.onChoice(value));
    const words = make('span', 'option-words');
    words.append(make('b', '', t(label)), make('small', '', t(obstacle ?? detail)));
    option.append(input, words);
    this.inputs.set(value, input);
    return option;
  }
}
