// Package maintain implements the commands that keep a data folder sound: backup, restore, verify, compact and rebuild-index.
//
// They reach a running broker through package control. For a stopped broker they call the server's code, which cmd/millrace passes
// in as [Offline] because the tools cannot import it.
package maintain
