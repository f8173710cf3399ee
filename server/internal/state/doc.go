// Package state answers: what do the log's records say there is? Users, virtual hosts, exchanges, bindings, policies, queues
// and the messages in them. It applies records, and makes those that state the whole topology again. It knows no clients,
// no files of the log and no clock: who leads, who follows and who recovers get the same state from the same records.
//
//	s := state.New(state.Config{…})
//	err := s.Apply(record, queues) // a recovery, or a follower; who leads calls Host.Apply after an append
//
// A host may have an Leader, the broker that serves its clients: it makes deliveries whenever the lock of the queues is let
// go of. Locks and their order are those of package broker. There are no goroutines.
package state
