// Package restoring describes what 'millrace restore' and the log tools ask of a continuous backup, and the JSON of the answers. The server implements
// [Source], and the tools, which do not import the server, call it. The package has no logic.
package restoring
