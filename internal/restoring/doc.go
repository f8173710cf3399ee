// Package restoring describes what 'millrace restore' asks of a continuous backup, and the JSON of the answers. The server implements
// [Source], and the tools, which do not import the server, call it. The package has no logic.
package restoring
