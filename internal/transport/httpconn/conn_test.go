package httpconn

import "testing"

func TestStrangersMakeRoomBeforeAUsersIdleConnection(t *testing.T) {
	for users, want := range []int{0, 1, 2, 0} { // users cannot keep half of the places
		all := &Anonymous{limit: 6}
		conns := make([]Conn, all.limit)
		for i := range conns {
			c := &conns[i]
			c.of, c.open = all, t.Context()
			if i < users {
				c.Admit()
			}
			c.AwaitRequest()
		}
		if got, _ := all.oldestIfFull(); got != &conns[want] {
			t.Errorf("with %d users, connection %d does not make room", users, want)
		}
	}
}
