// Package intake is the one way into a queue. Publishes, dead letters, moves, delayed messages, commits and the broker's own messages all
// pass its two steps, so a rule of routing or admission is written once.
//
//  1. Routing (route.go) finds the queues of a message: by bindings, alternate exchanges, delays and MQTT topics.
//  2. Admission (admit.go) asks which of these queues have room, and follows the dead letters of those that have none.
//
// Neither step changes the batch, so a caller that needs all queues or none can still give up:
//
//	route, err := in.Route(host, m)
//	a := in.Admit(batch, host, m, route, intake.Sent)
//	batch.Publish(host, m, a.Open)
//	a.StageLetters(batch, host)
//
// A transaction is routed when it is published and admitted as a whole when it is committed, by the same [queue.Room].
//
// The package checks no permissions and starts no goroutines. One goroutine owns each [Intake].
package intake
