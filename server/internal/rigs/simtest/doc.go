// Package simtest runs a whole cluster in a synctest bubble: real brokers and data folders, with fake time and a network of pipes.
// It has no front ends, so its clients call the broker.
//
//	simtest.Running(t, func(s *simtest.Sim) {
//		old := s.Leader()
//		old.Send("m")
//		old.Kill()
//		s.WantContents("m")
//	})
//
// Fake time stands still while a goroutine waits for a mutex or a real socket.
package simtest
