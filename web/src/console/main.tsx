/** The operator's console. Everything that it shows or does goes through `/api/v1` of the node that serves it. */
import './console.css';
import { render } from 'preact';
import { preferredLanguage } from '../page/language';
import { App } from './app';

document.documentElement.lang = preferredLanguage() === 'zh' ? 'zh-Hans' : 'en';
render(<App />, document.getElementById('app') ?? document.body);
