/** Inputs of the settings dialog, remembered by the browser under their ids. */
import { byId } from '../page/element';
import { store, stored } from '../page/storage';

/** Restores an input, and calls `apply` now and after every change. */
export function setting(id: string, apply?: (input: HTMLInputElement) => void): HTMLInputElement {
  const [input, known] = [byId(id, HTMLInputElement), stored(id)];
  const isSwitch = input.type === 'checkbox';
  if (known !== '' && isSwitch) input.checked = known === 'true';
  else if (known !== '') input.value = known;
  input.addEventListener('change', () => {
    store(id, isSwitch ? String(input.checked) : input.value);
    apply?.(input);
  });
  apply?.(input);
  return input;
}
