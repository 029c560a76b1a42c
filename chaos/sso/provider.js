// oidc-provider on loopback with one client. It prints its issuer, and ends with its standard input.
// Its own pages load fonts from another host, so all of them are replaced.

import { generateKeyPairSync, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import Provider from 'oidc-provider'

const [redirectUri, clientSecret, password] = process.argv.slice(2)
const GROUPS = new Map([
  ['ann', ['staff', 'design']],
  ['bob', ['staff']],
  ['olga', ['staff', 'operators']],
  ['guest', []],
])

const page = (body) =>
  `<!doctype html><html lang="en"><title>Company login</title><link rel="icon" href="data:,"><main>${body}</main></html>`
const submit = (form) => `<button type="submit" form="${form}">Continue</button>`
const LOGIN = page(`<h1>Company login</h1><form method="post">
  <label>User <input name="login"></label> <label>Password <input name="password" type="password"></label>
  <button type="submit">Sign in</button></form>`)

const server = createServer().listen(0, '127.0.0.1')
await once(server, 'listening')
const provider = new Provider(`http://127.0.0.1:${server.address().port}`, {
  clients: [{
    client_id: 'distribute',
    client_secret: clientSecret,
    redirect_uris: [redirectUri],
    grant_types: ['authorization_code', 'urn:ietf:params:oauth:grant-type:device_code'],
    require_auth_time: true,
  }],
  jwks: { keys: [generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })] },
  cookies: { keys: [randomUUID()] },
  pkce: { required: () => true },
  // These come only from UserInfo.
  claims: { openid: ['sub'], profile: ['preferred_username', 'groups'] },
  ttl: { AccessToken: 600, DeviceCode: 600, Grant: 3600, IdToken: 3600, Interaction: 600, Session: 3600 },
  findAccount: (_, sub) => {
    const name = sub.replace('id-', '')
    return { accountId: sub, claims: () => ({ sub, preferred_username: name, groups: GROUPS.get(name) }) }
  },
  renderError: (ctx, error) => { ctx.body = error },
  features: {
    devInteractions: { enabled: false },
    rpInitiatedLogout: { enabled: false },
    deviceFlow: {
      enabled: true,
      userCodeInputSource: (ctx, form) => { ctx.body = page(form + submit('op.deviceInputForm')) },
      userCodeConfirmSource: (ctx, form) => { ctx.body = page(form + submit('op.deviceConfirmForm')) },
      successSource: (ctx) => { ctx.body = page('The device is approved.') },
    },
  },
})

// Asks for the password, and takes consent for granted.
async function interact(request, response) {
  const { prompt, params, session } = await provider.interactionDetails(request, response)
  if (prompt.name === 'consent') {
    const grant = new provider.Grant({ accountId: session.accountId, clientId: params.client_id })
    grant.addOIDCScope(params.scope)
    return provider.interactionFinished(request, response, { consent: { grantId: await grant.save() } })
  }
  const form = new URLSearchParams(await text(request))
  if (GROUPS.has(form.get('login')) && form.get('password') === password) {
    return provider.interactionFinished(request, response, { login: { accountId: `id-${form.get('login')}` } })
  }
  response.writeHead(200, { 'content-type': 'text/html' }).end(LOGIN)
}

const protocol = provider.callback()
server.on('request', (request, response) => {
  if (!request.url.startsWith('/interaction/')) return protocol(request, response)
  interact(request, response).catch((error) => response.writeHead(400).end(String(error)))
})
console.log(provider.issuer)
process.stdin.on('end', () => process.exit()).resume()
