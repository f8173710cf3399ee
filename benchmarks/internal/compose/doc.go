// Package compose makes the routing key, headers, properties and body of each message from the templates of a command line.
//
// It does not encode or send anything, and has no goroutines. A [Composer] is immutable, so all producers share one.
//
//	c, err := compose.New(compose.Spec{Headers: []string{"attempt={{random 1 3}}"}})
//	err = c.Compose(&message, compose.Place{N: 7})
package compose
