// Package inspect implements the read-only commands that show what a log contains.
//
// They read through package logscan, so they work beside a running broker. Each command's files begin with its name. A command only
// parses its flags into a query; views.go has the function that answers each kind, for a command and for a broker alike.
package inspect
