// What a page may call. The server validates each input, and adds the session from the cookie.
import { initTRPC, TRPCError } from '@trpc/server'
import { StrettoError } from 'stretto'
import { type DefinedClient, Refusal } from 'stretto/machine'
import { z } from 'zod'
import type machine from './machine.ts'

const trpc = initTRPC.context<DefinedClient<typeof machine> & { session: string }>().create({
  isDev: false,
  // The message of a ZodError is JSON, so the page gets the sentence of its first issue.
  errorFormatter: ({ shape, error: { cause } }) =>
    cause instanceof z.ZodError ? { ...shape, message: cause.issues[0]!.message } : shape
})
const name = z.string().regex(/^[\p{L}\p{N} _-]{1,30}$/u, 'a name has 1 to 30 letters, digits, spaces, _ or -')
const onRefusal = (refusal: Refusal) => refusal.message

const procedure = trpc.procedure.use(async ({ next }) => {
  const result = await next()
  const cause = result.ok ? undefined : result.error.cause
  if (cause instanceof Refusal) throw new TRPCError({ code: 'CONFLICT', cause })
  // The page retries these with the same key.
  if (cause instanceof StrettoError && (cause.retryable || cause.fate === 'unknown'))
    throw new TRPCError({ code: 'SERVICE_UNAVAILABLE', cause })
  return result
})
const keyed = procedure.input(z.object({ key: z.string().regex(/^[\w-]{1,64}$/) }))

// A replay runs no rule, and so no check of its caller. The server therefore verifies the user, and prefixes the key.
const inRoom = keyed.input(z.object({ room: name })).use(async ({ ctx: { query, session }, input, next }) => {
  const idempotencyKey = `${Buffer.from(await query.userOf(session)).toString('base64')} ${input.key}`
  return next({ ctx: { visit: { session, room: input.room }, once: { idempotencyKey } } })
})

export const router = trpc.router({
  signUp: keyed
    .input(z.object({ user: name }))
    .mutation(({ ctx: { call, session }, input: { user, key } }) =>
      call.signUp({ session, user }, { idempotencyKey: `session:${session} ${key}` })
    ),
  join: inRoom.mutation(({ ctx }) => ctx.call.join(ctx.visit, ctx.once)),
  leave: inRoom.mutation(({ ctx }) => ctx.call.leave(ctx.visit, ctx.once)),
  send: inRoom
    .input(z.object({ text: z.string().min(1).max(2_000, 'a message has at most 2,000 characters') }))
    .mutation(({ ctx, input: { text } }) => ctx.call.send({ ...ctx.visit, text }, ctx.once)),
  search: procedure
    .input(z.object({ room: name, words: z.string().max(100, 'a search has at most 100 characters') }))
    .query(({ ctx: { query, session }, input }) => query.search({ ...input, session })),
  user: trpc.procedure.subscription(({ ctx, signal }) =>
    ctx.watch.userOf(ctx.session, { signal, onRefusal: () => null })
  ),
  rooms: trpc.procedure.subscription(({ ctx, signal }) => ctx.watch.rooms(ctx.session, { signal, onRefusal })),
  messages: trpc.procedure
    .input(name)
    .subscription(({ ctx: { watch, session }, input: room, signal }) =>
      watch.messages({ session, room }, { signal, onRefusal })
    )
})
