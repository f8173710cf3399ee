// Package display prints the text, tables and JSON lines of the log tools.
//
// Clients choose names, so a name must pass through [Name] before it reaches a terminal. Package render prints whole records.
package display
