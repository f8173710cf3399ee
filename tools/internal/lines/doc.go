// Package lines turns text into messages for 'millrace log import': the JSON lines of 'log cat' and 'queue download', or plain lines.
// docs/reference/pipes.md describes the input.
//
// The readable fields of a line decide what the message says, so that jq can edit it. The fields of package lossless only supply what JSON
// cannot: the type of each header, the digits that jq has rounded away, and the stored forms of other protocols. An edit that cannot be
// applied is an error, and every error names its line.
//
// A reader holds one message at a time. It does not route or send, and starts no goroutines.
//
//	r := lines.NewJSON(file)
//	for m, err := r.Next(); err == nil; m, err = r.Next() { … }
package lines
