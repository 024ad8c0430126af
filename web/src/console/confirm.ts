/**
 * Asks before something is done that people will notice.
 *
 * In: what it is, what comes of it, maybe a choice or fields to fill in, and how to do it. Out: true once it is done. What the server
 * has against it is shown where it was asked, so that it can be tried again.
 */
import { byId, make } from '../page/element';

export interface Question {
  readonly title: string;
  readonly text: string;
  /** The button's words: what happens, not "OK". */
  readonly yes: string;
  /** Whether people lose something by it. */
  readonly harm?: boolean;
  readonly choice?: { readonly label: string; readonly options: readonly (readonly [value: string, text: string])[]; readonly value?: string };
  readonly inputs?: readonly Input[];
  /** Gets the choice, and the text of each input. */
  act(choice: string, texts: readonly string[]): Promise<unknown>;
}

export interface Input {
  readonly label: string;
  readonly hint: string;
  /** Whether it is hidden while it is typed. */
  readonly secret?: boolean;
  /** Its text at first. */
  readonly value?: string;
}

export function confirm(question: Question): Promise<boolean> {
  const dialog = byId('confirm', HTMLDialogElement);
  const [yes, trouble] = [byId('confirm-yes', HTMLButtonElement), byId('confirm-trouble', HTMLElement)];
  const choice = byId('confirm-choice', HTMLSelectElement);
  byId('confirm-title', HTMLElement).textContent = question.title;
  byId('confirm-text', HTMLElement).textContent = question.text;
  byId('confirm-field', HTMLElement).hidden = question.choice === undefined;
  byId('confirm-label', HTMLElement).textContent = question.choice?.label ?? '';
  choice.replaceChildren(
    ...(question.choice?.options ?? []).map(([value, text]) => Object.assign(make('option', '', text), { value })),
  );
  if (question.choice?.value !== undefined) choice.value = question.choice.value;
  const inputs = (question.inputs ?? []).map(({ hint, secret = false, value = '' }) =>
    Object.assign(make('input'), { type: secret ? 'password' : 'text', placeholder: hint, value, autocomplete: 'off', spellcheck: false }),
  );
  const labels = (question.inputs ?? []).map(({ label }) => make('label', '', label));
  labels.forEach((label, at) => label.append(inputs[at] ?? ''));
  byId('confirm-inputs', HTMLElement).hidden = inputs.length === 0;
  byId('confirm-inputs', HTMLElement).replaceChildren(...labels);
  yes.textContent = question.yes;
  yes.dataset['harm'] = String(question.harm ?? false);
  yes.disabled = false;
  trouble.hidden = true;
  // Enter would submit the form by its first button, which discards what was typed.
  byId('confirm-inputs', HTMLElement).onkeydown = (event) => {
    if (event.key !== 'Enter' || event.isComposing) return;
    event.preventDefault();
    yes.focus();
  };
  dialog.returnValue = 'no';
  dialog.showModal();
  return new Promise((resolve) => {
    yes.onclick = async () => {
      yes.disabled = true;
      trouble.hidden = true;
      try {
        await question.act(choice.value, inputs.map((input) => input.value.trim()));
        dialog.close('yes');
      } catch (error) {
        trouble.textContent = error instanceof Error ? error.message : String(error);
        trouble.hidden = false;
        yes.disabled = false;
      }
    };
    dialog.onclose = () => {
      // A key that was typed does not stay in the page.
      byId('confirm-inputs', HTMLElement).replaceChildren();
      resolve(dialog.returnValue === 'yes');
    };
  });
}
