// Package operate implements the commands that inspect and change a running broker. Most are a noun and a verb, as in
// 'millrace queue ls'; [RabbitMQ] accepts the syntax of RabbitMQ's own tools.
//
// The commands use only the management API: locally through the socket in the data folder, without a password, or
// remotely at a URL. Package choice decides which. They escape names and texts from the broker before printing them to a terminal.
// They read Millrace's own answers through the types of package api, and RabbitMQ's objects by field name.
//
//	root := command.Root(version, operate.Commands(nil)...)
package operate
