package broker_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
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

func TestALoginDoesNotPassToANewUserOfItsName(t *testing.T) {
	t.Parallel()
	f := open(t)
	login := f.user("guest", "guest")
	c := f.clientOf(login, "/")
	f.change(
		access.DeleteUser{Name: "guest"}, access.PutUser{User: access.User{Name: "guest"}},
		access.SetPermission{Permission: access.Permission{User: "guest", VHost: "/", Configure: ".*", Write: ".*", Read: ".*"}},
	)
	want(t, "the open connection", c.sink.closed(), "user 'guest' is deleted")
	_, err := f.broker.Connect(login, "/", newSink(f.broker))
	want(t, "a new connection", fmt.Sprint(err), "access to vhost '/' refused for user 'guest'")
}

func TestALoginWithTheBrokersPermissionsEndsWithItsUser(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{Logins: []access.Step{{Name: "internal"}, {Name: "elsewhere:internal", Backend: &elsewhere{lasts: time.Hour}, OwnPermissions: true}}})
	f.change(access.PutUser{User: access.User{Name: "foreign"}}, access.SetPermission{Permission: access.Permission{User: "foreign", VHost: "/"}})
	c := f.clientOf(f.user("foreign", "x"), "/")
	if err := c.Rights.Renew("foreign"); err != nil {
		t.Fatal(err)
	}
	if c.MayUse(access.Read, access.Queue("q")) == nil {
		t.Error("the renewed login has the back end's permissions")
	}
	f.change(access.DeleteUser{Name: "foreign"})
	want(t, "the connection", c.sink.closed(), "user 'foreign' is deleted")
}
