package server

import "testing"

func TestStrangersMakeRoomBeforeAUsersIdleConnection(t *testing.T) {
	for users, want := range []int{0, 1, 2, 0} { // users cannot keep half of the places
		all := &anonymousConns{limit: 6}
		conns := make([]httpConn, all.limit)
		for i := range conns {
			c := &conns[i]
			c.of, c.open = all, t.Context()
			if i < users {
				c.admit()
			}
			c.awaitRequest()
		}
		if got, _ := all.oldestIfFull(); got != &conns[want] {
			t.Errorf("with %d users, connection %d does not make room", users, want)
		}
	}
}
