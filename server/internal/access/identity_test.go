package access_test

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// renewable is a back end whose logins can be renewed. A password is the user's name.
type renewable struct{}

func (r renewable) Authenticate(with access.Credentials) (access.Login, error) {
	return access.Login{
		User: access.User{Name: with.Password, Tags: []string{"elsewhere"}}, Authority: &authority{}, Expires: time.Unix(100, 0),
		Renew: func(secret string) (access.Login, error) { return r.Authenticate(access.Credentials{Password: secret}) },
	}, nil
}

// logInAnn logs ann in through one step. The control also has a user ann of its own, with id 1.
func logInAnn(t *testing.T, step access.Step) (*access.Control, access.Login) {
	t.Helper()
	control := access.New(access.Config{Steps: []access.Step{step}})
	apply(t, control, vhost("/"), access.PutUser{User: access.User{Name: "ann", ID: 1}}, permit("ann", "/", "", "", ""))
	login, err := control.Authenticate(access.Credentials{Name: "ann", Password: "ann", CertificateVerified: step.Backend == nil}, false)
	if err != nil {
		t.Fatal(err)
	}
	return control, login
}

func TestAUserIsANameWithItsBackend(t *testing.T) {
	own := access.Identity{Name: "ann", ID: 1}
	for _, test := range []struct {
		step access.Step
		want access.Identity
	}{
		{access.Step{Name: "internal"}, own},
		{access.Step{Name: "oauth2:internal", Backend: renewable{}, OwnPermissions: true}, own},
		{access.Step{Name: "oauth2", Backend: renewable{}}, access.Identity{Name: "ann", Backend: "oauth2"}},
	} {
		t.Run(test.step.Name, func(t *testing.T) {
			control, login := logInAnn(t, test.step)
			if got := login.Identity(); got != test.want {
				t.Errorf("identity %+v, want %+v", got, test.want)
			}
			apply(t, control, access.PutUser{User: access.User{Name: "ann", ID: 1, Tags: []string{"new"}}})
			if current, ok := login.Current(control.State(), time.Unix(99, 0)); !ok || current.Has("new") != (test.want == own) {
				t.Errorf("after a change of tags: %+v, %v", current, ok)
			}
			if _, ok := login.Current(control.State(), time.Unix(100, 0)); ok != (test.step.Backend == nil) {
				t.Errorf("at the expiry: current is %v", ok)
			}
			apply(t, control, access.DeleteUser{Name: "ann"}, access.PutUser{User: access.User{Name: "ann", ID: 2}}, permit("ann", "/", "", "", ""))
			if _, ok := login.Current(control.State(), time.Unix(99, 0)); ok == (test.want == own) {
				t.Errorf("after ann was created again: current is %v", ok)
			}
			if got := login.MayEnter(control.State(), "/"); got == (test.want == own) {
				t.Errorf("after ann was created again: MayEnter is %v", got)
			}
		})
	}
}

func TestARenewedLoginKeepsItsSourceOfPermissions(t *testing.T) {
	control, login := logInAnn(t, access.Step{Name: "oauth2:internal", Backend: renewable{}, OwnPermissions: true})
	for range 2 {
		next, err := login.Renew("ann")
		if err != nil || next.Authority != nil || next.Has("elsewhere") || next.Identity() != login.Identity() {
			t.Fatalf("renewed to %+v, %v", next, err)
		}
		login = next
	}
	apply(t, control, access.DeleteUser{Name: "ann"}, access.PutUser{User: access.User{Name: "ann", ID: 2}})
	if _, err := login.Renew("ann"); err == nil {
		t.Error("the login passed to a new user of the same name")
	}
}

// A deleted user's connection may still handle input, or publish its will, before it closes.
func TestADeletedUserDoesNotGetThePermissionsOfItsSuccessor(t *testing.T) {
	control, login := logInAnn(t, access.Step{Name: "internal"})
	cache := access.NewCache(control, login.In("/"))
	apply(t, control, access.DeleteUser{Name: "ann"}, access.PutUser{User: access.User{Name: "ann", ID: 2}}, permit("ann", "/", ".*", ".*", ".*"))
	if cache.Check(access.Write, access.Exchange("x")) == nil {
		t.Error("the deleted user has the new user's permissions")
	}
}
