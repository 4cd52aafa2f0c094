// The seat plan in a browser. It follows the live query through server-sent events.
export const page = `<!doctype html>
<title>Tickets</title>
<style>
  body { font-family: sans-serif }
  #seats { display: grid; grid-template-columns: repeat(8, 3em); gap: 0.5em }
  .held { background: gold }
  .sold { background: salmon }
</style>
<p><label>Your address <input id="buyer" value="buyer@example.com"></label> <button id="buy" disabled>Buy</button>
<div id="seats"></div>
<p id="message">Choose a seat to hold it.
<p><a id="historyLink"></a>
<script>
  async function send(command, id, textOf) {
    const body = JSON.stringify({ id, buyer: buyer.value })
    const response = await fetch(command, { method: 'POST', headers: { 'content-type': 'application/json' }, body })
    const answer = await response.json()
    message.textContent = id + ': ' + (response.ok ? textOf(answer) : answer.message)
  }
  function hold(id) {
    send('hold', id, ({ ahead }) => (ahead === 0 ? 'held for you' : ahead + ' ahead of you'))
    Object.assign(historyLink, { href: 'history/' + id, textContent: 'What has changed seat ' + id + '?' })
    buy.disabled = false
    buy.onclick = () => send('buy', id, () => 'bought')
  }
  for (const id of [...'ABCDE'].flatMap(row => [...'12345678'].map(seat => row + seat)))
    seats.append(Object.assign(document.createElement('button'), { id, textContent: id, onclick: () => hold(id) }))
  new EventSource('plan').onmessage = ({ data }) => {
    for (const seat of seats.children) seat.className = ''
    for (const { id, sold } of JSON.parse(data)) document.getElementById(id).className = sold ? 'sold' : 'held'
  }
</script>`
