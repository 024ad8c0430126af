/** The menu of protocols: which there are, which this browser can play, which is on. */
import { PROTOCOLS, protocolDetail, protocolLabel, unavailable, type Abilities, type Playing } from '../player/protocol';
import { Menu } from './menu';

export class ProtocolMenu {
  private readonly menu: Menu;

  constructor(abilities: Abilities, onChoice: (protocol: Playing) => void) {
    this.menu = new Menu('protocol', (value) => {
      const protocol = PROTOCOLS.find((known) => known === value);
      if (protocol !== undefined) onChoice(protocol);
    });
    this.menu.offer(PROTOCOLS.map((protocol) => ({
      value: protocol,
      label: protocolLabel(protocol),
      detail: protocolDetail(protocol),
      obstacle: unavailable(protocol, abilities),
    })));
  }

  get isOpen(): boolean {
    return this.menu.isOpen;
  }

  show(protocol: Playing): void {
    this.menu.show(protocol, protocolLabel(protocol));
  }

  close(): void {
    this.menu.close();
  }
}
