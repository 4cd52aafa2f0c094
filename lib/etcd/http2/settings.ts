// The settings that each end of a connection of HTTP/2 announces.
import { ConnectionError, encodeFrame, frameType, payloadBytesMax } from './frames.ts'

const setting = {
  enablePush: 2,
  maxConcurrentStreams: 3,
  initialWindowSize: 4,
  maxFrameSize: 5,
  maxHeaderListSize: 6
} as const
const settingBytes = 6

/** The frame that announces them. */
export function encodeSettings(settings: Readonly<Partial<Record<keyof typeof setting, number>>>): Buffer {
  const payload = Object.entries(settings).map(([name, value]) => {
    const bytes = Buffer.allocUnsafe(settingBytes)
    bytes.writeUInt16BE(setting[name as keyof typeof setting], 0)
    bytes.writeUInt32BE(value, 2)
    return bytes
  })
  return encodeFrame(frameType.settings, 0, 0, Buffer.concat(payload))
}

/** The bytes that the client accepts on a new stream; null if it does not change them. @throws ConnectionError */
export function initialWindowOf(payload: Buffer): number | null {
  if (payload.length % settingBytes !== 0) throw new ConnectionError('frameSize', 'the SETTINGS frame is truncated')
  let window: number | null = null
  for (let at = 0; at < payload.length; at += settingBytes) {
    const value = payload.readUInt32BE(at + 2)
    const name = payload.readUInt16BE(at)
    if (name === setting.enablePush && value > 1)
      throw new ConnectionError('protocol', 'ENABLE_PUSH is neither 0 nor 1')
    if (name === setting.initialWindowSize) {
      if (value >= 2 ** 31) throw new ConnectionError('flowControl', 'a window is too large')
      window = value
    }
    if (name === setting.maxFrameSize && (value < payloadBytesMax || value >= 2 ** 24))
      throw new ConnectionError('protocol', 'the frame size of the settings is not allowed')
  }
  return window
}
