/**
 * Asks before a change, takes its details, and shows its result or the server's refusal in the same place.
 *
 * There is one dialog for the page, so that it outlives the row whose button has opened it.
 */
import type { ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { can, type Operation } from '../api';
import { t } from '../text';
import { Trouble } from './layout';
import { refreshAll } from './query';

export type Options = readonly (readonly [value: string, text: string])[];

export interface Field {
  readonly name: string;
  readonly label: string;
  readonly value?: string | undefined;
  readonly hint?: string;
  readonly options?: Options;
  /** The value of a checkbox is `on` or empty. */
  readonly type?: 'password' | 'number' | 'checkbox';
  readonly isRequired?: boolean;
}

export interface Question {
  readonly title: string;
  readonly text: string;
  /** The label of the button: what happens, not "OK". */
  readonly yes: string;
  /** Whether people lose something by it. */
  readonly isHarmful?: boolean;
  readonly fields?: readonly Field[];
  /** `read` gives a field's value. A result with `shown` keeps the dialog open for that, as for a new secret. */
  act(read: (name: string) => string): Promise<unknown>;
}

export class Outcome {
  constructor(readonly shown: ComponentChildren) {}
}

let open: (question: Question) => void = () => undefined;

/** A button that asks a question; none if the token does not allow what it `needs`. `about` tells rows apart. */
export function Ask({ label, about, needs, question, isMain = false }: { label: string; about?: string; needs: Operation | Operation[]; question: () => Question; isMain?: boolean }) {
  if (!can(...[needs].flat())) return null;
  return <button type="button" class={isMain ? '' : 'quiet small'} aria-label={about && `${label} ${about}`} aria-haspopup="dialog" onClick={() => open(question())}>{label}</button>;
}

export function Dialog() {
  const [asked, setAsked] = useState<{ question: Question; number: number } | null>(null);
  open = (question) => setAsked({ question, number: performance.now() });
  return asked && <Open key={asked.number} question={asked.question} closed={() => setAsked((now) => (now === asked ? null : now))} />;
}

function Open({ question, closed }: { question: Question; closed: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [{ isBusy, error, outcome }, setState] = useState<{ isBusy?: boolean; error?: Error; outcome?: Outcome }>({});
  useEffect(() => dialog.current?.showModal(), []);
  useEffect(() => outcome && dialog.current?.querySelector<HTMLElement>('menu button')?.focus(), [outcome]);
  const submit = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault();
    if (isBusy) return;
    const data = new FormData(event.currentTarget as HTMLFormElement);
    setState({ isBusy: true });
    try {
      const result = await question.act((name) => String(data.get(name) ?? '').trim());
      if (result instanceof Outcome) setState({ outcome: result });
      else dialog.current?.close();
    } catch (failure) {
      setState({ error: failure as Error });
    }
    // Also after a failure: a request that timed out may have had its effect.
    refreshAll();
  };
  const close = <button type="button" class={outcome ? '' : 'quiet'} onClick={() => dialog.current?.close()}>{t(outcome ? 'Close' : 'Cancel')}</button>;
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={closed}>
      <form onSubmit={(event) => void submit(event)} autocomplete="off" aria-busy={isBusy}>
        <h2 id="question">{question.title}</h2>
        {outcome ? outcome.shown : <p class="dim">{question.text}</p>}
        {!outcome && question.fields?.map((field) => <Input key={field.name} {...field} />)}
        {error && <Trouble error={error} />}
        <div class="answers">
          {close}
          {!outcome && <button data-harm={question.isHarmful}>{question.yes}</button>}
        </div>
      </form>
    </dialog>
  );
}

function Input({ name, label, value, hint, options, type, isRequired }: Field) {
  if (type === 'checkbox') return <label class="check"><input type="checkbox" name={name} defaultChecked={value === 'on'} />{label}</label>;
  return (
    <label>
      {label}
      {options ? <Choice name={name} options={options} value={value} /> : <input name={name} type={(type ?? 'text') as 'text'} defaultValue={value} placeholder={hint} required={isRequired} spellcheck={false} dir="auto" />}
    </label>
  );
}

function Choice({ name, options, value }: { name: string; options: Options; value: string | undefined }) {
  const [chosen, setChosen] = useState(value ?? options[0]?.[0]);
  return <select name={name} value={chosen} onChange={(event) => setChosen(event.currentTarget.value)}>{options.map(([option, text]) => <option key={option} value={option}>{text}</option>)}</select>;
}
