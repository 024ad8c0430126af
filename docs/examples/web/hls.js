/** hls.js, which `index.html` loads under its hash, as the module that the player imports. */
export default window.Hls;
export const { ErrorDetails, ErrorTypes, Events, FetchLoader } = window.Hls;
