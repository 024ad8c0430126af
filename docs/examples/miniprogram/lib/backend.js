/**
 * Asks the app's own back-end (docs/examples/backend), and signs in when it is needed.
 *
 * Its host, and those of the edges, must be on the list of the mini program's server domains, as https and wss.
 */
const BACKEND = 'http://127.0.0.1:3000';

let session = '';

function request(path, data) {
  return new Promise((resolve, reject) => {
    wx.request({
      url: BACKEND + path,
      method: data === undefined ? 'GET' : 'POST',
      data,
      header: { authorization: `Bearer ${session}` },
      success: ({ statusCode, data: answer }) => resolve({ statusCode, answer }),
      fail: ({ errMsg }) => reject(new Error(errMsg)),
    });
  });
}

/** The response to `POST path`, or without `data` to `GET path`; throws what the back-end says is wrong. */
async function ask(path, data) {
  let { statusCode, answer } = await request(path, data);
  if (statusCode === 401) {
    const signedIn = await request('/login', { name: 'Guest' });
    session = signedIn.answer.session;
    ({ statusCode, answer } = await request(path, data));
  }
  if (statusCode !== 200) throw new Error(answer.error);
  return answer;
}

module.exports = { ask };
