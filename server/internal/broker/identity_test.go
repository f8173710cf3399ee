package broker_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func putUserID(f *coretest.Fixture, name string) uint64 {
	f.Helper()
	changeAccess(f, access.PutUser{User: access.User{Name: name, ID: 99}})
	user, _ := f.Broker.Access().User(name)
	return user.ID
}

func TestUserIDsAreNeverReused(t *testing.T) {
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		f := coretest.Open(t)
		kept, old := putUserID(f, "kept"), putUserID(f, "ann")
		changeAccess(f, access.DeleteUser{Name: "ann"})
		f.Restart() // a snapshot and a checkpoint without ann
		end(f)
		coretest.Want(t, "id of a changed user", putUserID(f, "kept"), kept)
		coretest.Want(t, "id of a new user", putUserID(f, "ann"), old+1)
		changeAccess(f, access.DeleteUser{Name: "ann"}, access.PutUser{User: access.User{Name: "ann"}})
		coretest.Want(t, "id of a user replaced in one batch", putUserID(f, "ann"), old+2)
	})
}

func TestALoginDoesNotPassToANewUserOfItsName(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	login := f.User("guest", "guest")
	c := f.ClientOf(login, "/")
	changeAccess(f,
		access.DeleteUser{Name: "guest"}, access.PutUser{User: access.User{Name: "guest"}},
		access.SetPermission{Permission: access.Permission{User: "guest", VHost: "/", Configure: ".*", Write: ".*", Read: ".*"}},
	)
	coretest.Want(t, "the open connection", closed(c.Sink), "user 'guest' is deleted")
	_, err := f.Broker.Connect(login, "/", coretest.NewSink(f.Broker))
	coretest.Want(t, "a new connection", fmt.Sprint(err), "access to vhost '/' refused for user 'guest'")
}

func TestALoginWithTheBrokersPermissionsEndsWithItsUser(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{Logins: []access.Step{{Name: "internal"}, {Name: "elsewhere:internal", Backend: &elsewhere{lasts: time.Hour}, OwnPermissions: true}}})
	changeAccess(f, access.PutUser{User: access.User{Name: "foreign"}}, access.SetPermission{Permission: access.Permission{User: "foreign", VHost: "/"}})
	c := f.ClientOf(f.User("foreign", "x"), "/")
	if err := c.Rights.Renew("foreign"); err != nil {
		t.Fatal(err)
	}
	if c.MayUse(access.Read, access.Queue("q")) == nil {
		t.Error("the renewed login has the back end's permissions")
	}
	changeAccess(f, access.DeleteUser{Name: "foreign"})
	coretest.Want(t, "the connection", closed(c.Sink), "user 'foreign' is deleted")
}
