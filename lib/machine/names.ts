// The form of the names in a definition. Clients check it too, and must not load the code of definitions for that.

/** Names become parts of stored keys, labels of metrics and methods of a client, which must not look like a promise. */
export const machineNamePattern = /^(?!then$|toJSON$)[A-Za-z]\w{0,63}$/
