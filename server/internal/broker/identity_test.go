package broker_test

import (
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
)

func (f *fixture) putUserID(name string) uint64 {
	f.Helper()
	f.change(access.PutUser{User: access.User{Name: name, ID: 99}})
	user, _ := f.broker.Access().User(name)
	return user.ID
}

func TestUserIDsAreNeverReused(t *testing.T) {
	inEveryEnd(t, func(t *testing.T, end func(*fixture)) {
		f := open(t)
		kept, old := f.putUserID("kept"), f.putUserID("ann")
		f.change(access.DeleteUser{Name: "ann"})
		f.restart() // a snapshot and a checkpoint without ann
		end(f)
		want(t, "id of a changed user", f.putUserID("kept"), kept)
		want(t, "id of a new user", f.putUserID("ann"), old+1)
		f.change(access.DeleteUser{Name: "ann"}, access.PutUser{User: access.User{Name: "ann"}})
		want(t, "id of a user replaced in one batch", f.putUserID("ann"), old+2)
	})
}
