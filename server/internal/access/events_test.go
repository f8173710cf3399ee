package access

import "testing"

// allowsAll is an authority that grants everything.
type allowsAll struct{ Authority }

func (allowsAll) Generation() uint64 { return 0 }

func TestUserOfAnotherBackendNeedsATagForEvents(t *testing.T) {
	control := New(Config{})
	if err := control.Apply(PutUser{User{Name: "ann", Tags: []string{TagAdministrator}}}); err != nil { // not the same user
		t.Fatal(err)
	}
	for tag, allowed := range map[string]bool{TagManagement: false, TagMonitoring: true} {
		login := Login{User: User{Name: "ann", Tags: []string{tag}}, Backend: "oauth2", Authority: allowsAll{}}
		if err := NewCache(control, login.In("/")).CheckEvents("amq.rabbitmq.event"); (err == nil) != allowed {
			t.Errorf("with the tag %s: %v", tag, err)
		}
	}
}
