// Package owner keeps root from leaving files in a data folder that the broker's user cannot open. A command that works in the folder
// writes as that user, so nothing is left to put right if it is killed, and a link in the folder lets it change only what the user could,
// unless keepCapabilities allows more. Files that are prepared out of the user's reach are handed over before they are moved in.
package owner
