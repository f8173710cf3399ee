// Package remote answers where the other end of a connection is. All front ends ask it, so that they agree on who is local: the user
// guest may log in only from there.
package remote
