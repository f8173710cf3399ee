package access_test

import (
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// allowsAll is an authority that grants everything.
type allowsAll struct{ access.Authority }

func (allowsAll) Generation() uint64 { return 0 }

func TestUserOfAnotherBackendNeedsATagForEvents(t *testing.T) {
	control := access.New(access.Config{})
	if err := control.Apply(access.PutUser{User: access.User{Name: "ann", Tags: []string{access.TagAdministrator}}}); err != nil { // not the same user
		t.Fatal(err)
	}
	for tag, allowed := range map[string]bool{access.TagManagement: false, access.TagMonitoring: true} {
		login := access.Login{User: access.User{Name: "ann", Tags: []string{tag}}, Backend: "oauth2", Authority: allowsAll{}}
		if err := access.NewCache(control, login.In("/")).CheckEvents("amq.rabbitmq.event"); (err == nil) != allowed {
			t.Errorf("with the tag %s: %v", tag, err)
		}
	}
}
