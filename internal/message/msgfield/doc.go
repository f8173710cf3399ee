// Package msgfield shows a message in its stored form, with an AMQP 0-9-1 content header, to selectors. The broker and the log tools
// share it, so that an explanation or a backfill decides exactly as the broker did.
//
//	e := selector.Evaluator[msgfield.Message]{Message: msgfield.New(keys, &header, flags, body)}
//
// It keeps no state and runs no goroutines.
package msgfield
