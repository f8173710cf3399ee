// Package inspect implements the read-only commands that show what a log contains.
//
// They read through package logscan, so they work beside a running broker. Each command's files begin with its name.
package inspect
