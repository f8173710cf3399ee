// Package routingkey derives the keys that a message is routed by besides its routing key: those of its CC and BCC headers, and the
// second key of an MQTT topic. The log stores neither separately. The broker and the log tools share this package, so that a backfill
// or an explanation routes a record exactly as the broker did.
//
//	keys := routingkey.Further(&header, record.Flags(), key)
//
// It keeps no state and runs no goroutines.
package routingkey
