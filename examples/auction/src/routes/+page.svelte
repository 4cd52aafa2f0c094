<script>
import { onMount } from 'svelte'
import { enhance } from '$app/forms'
import { invalidateAll } from '$app/navigation'

const { data } = $props()
onMount(() => {
  const events = new EventSource('/events')
  events.addEventListener('message', () => invalidateAll())
  return () => events.close()
})
</script>

<h1>Auction</h1>
<form method="POST" action="?/offer" use:enhance>
  <input name="title" placeholder="title" required /> <button>Offer</button>
</form>
{#each data.lots as { id, title, price } (id)}
  <form method="POST" action="?/bid" use:enhance>
    <span>{title}: {price}</span>
    <input name="id" type="hidden" value={id} />
    <input name="bidder" type="email" placeholder="your e-mail address" required />
    <input name="price" type="number" min={price + 1} required /> <button>Bid</button>
  </form>
{/each}
{#if data.cursor}<a href="?after={data.cursor}">More</a>{/if}
