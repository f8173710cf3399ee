package oauth2_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/oauth2"
)

func TestASavedLoginKeepsItsWriteScopesAndNoSecret(t *testing.T) {
	key := newECDSA(t, "one")
	f := open(t, oauth2.Config{Keys: []string{write(t, keySet(t, key))}})
	token := key.token(t, good(map[string]any{
		"team": "a&b=c", "private": "hidden", "scope": "mq.write:shop/events/{team}.* mq.read:*/*/* other.write:*/*/*",
	}))
	login := f.login(token, "")
	saved := login.Save()
	for _, secret := range append(strings.Split(token, "."), "hidden") {
		if strings.Contains(string(saved.AppendTo(nil)), secret) {
			t.Errorf("the saved login holds %q", secret)
		}
	}
	rights, err := f.Resume(saved.Name, "shop", saved.Rights)
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]bool{"a&b=c.x": true, "{team}.x": false, "other.x": false} {
		if got := rights.AllowsTopic("shop", access.Write, "events", key); got != want {
			t.Errorf("write to %s: %v", key, got)
		}
	}
	if rights.MayEnter("/") || rights.Allows("shop", access.Read, access.Queue("q")) {
		t.Error("the saved login may do more than write")
	}
}

func TestTheOwnerOfABridgeKeepsAllScopesUntilTheTokenExpires(t *testing.T) {
	key := newECDSA(t, "one")
	f := open(t, oauth2.Config{Keys: []string{write(t, keySet(t, key))}})
	control := access.New(access.Config{Steps: []access.Step{{Name: "oauth2", Backend: f}}})
	for tag, outlastsToken := range map[string]bool{"policymaker": false, "administrator": true} {
		login, err := control.Authenticate(access.Credentials{
			Password: key.token(t, good(map[string]any{"scope": "mq.read:shop/q mq.configure:shop/q mq.tag:" + tag})),
		}, true)
		if err != nil {
			t.Fatal(err)
		}
		saved := login.AsOwner()
		owner, err := access.ParseSavedLogin(saved.AppendTo(nil))
		if err != nil {
			t.Fatal(err)
		}
		resumed, err := control.OwnerLogin(owner, "shop", login.Expires.Add(-time.Second))
		if err != nil {
			t.Fatal(err)
		}
		may := func(o access.Operation) bool { return resumed.Authority.Allows("shop", o, access.Queue("q")) }
		if !resumed.Has(tag) || !may(access.Read) || !may(access.Configure) || may(access.Write) {
			t.Errorf("%s: the owner has other rights than the token", tag)
		}
		if _, err := control.OwnerLogin(owner, "shop", login.Expires); (err == nil) != outlastsToken {
			t.Errorf("%s: at the expiry: %v", tag, err)
		}
	}
}
