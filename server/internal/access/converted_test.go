package access_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/acltest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/tools/operate/mosquitto"
)

// convert returns a control with the users and permissions that the converter makes of an ACL.
func convert(t *testing.T, acl string) (*access.Control, error) {
	t.Helper()
	result, err := mosquitto.Migrate(mosquitto.Source{ACL: []byte(acl), VHost: "/"})
	data := result.Definitions
	if err != nil {
		return nil, err
	}
	d, err := definitions.Parse("users.json", data)
	if err != nil {
		t.Fatalf("%v\n%s", err, data)
	}
	control := build(t, vhost("/"))
	for _, u := range d.Users {
		apply(t, control, access.PutUser{User: u.User})
	}
	for _, p := range d.Permissions {
		apply(t, control, access.SetPermission{Permission: p.Permission})
	}
	for _, p := range d.TopicPermissions {
		apply(t, control, access.SetTopicPermission{Permission: p.TopicPermission})
	}
	return control, nil
}

// The end-to-end tests compare the model with Mosquitto itself.
func TestConvertedACLAgreesWithAModelOfMosquitto(t *testing.T) {
	asked, allowed := 0, 0
	for seed := range testsize.Pick[uint64](100, 400, 100_000) {
		c := acltest.New(seed)
		control, err := convert(t, c.ACL+"user "+strings.Join(c.Users, "\nuser "))
		if err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, err, c.ACL)
		}
		for _, client := range c.Clients {
			check := func(id string, o access.Operation, key string) bool {
				return control.State().CheckTopic(access.Subject{User: client.User, VHost: "/", ClientID: id}, o, "amq.topic", key) == nil
			}
			fail := func(format string, args ...any) {
				t.Fatalf("seed %d: user %q, client %q: %s\n%s", seed, client.User, client.ID, fmt.Sprintf(format, args...), c.ACL)
			}
			for _, topic := range c.Topics {
				for o, want := range map[access.Operation]bool{access.Write: c.MayWrite(client, topic), access.Read: c.MayRead(client, topic)} {
					// Millrace allows less only where a name with a slash would stand for several levels, and for one reserved topic.
					got := check(client.ID, o, routingkey.OfFilter(topic))
					if got && !want || !got && want && !strings.Contains(client.User+client.ID, "/") && topic != "$CONTROL" {
						fail("%s %q is %v, want %v", o, topic, got, want)
					}
					if asked++; got {
						allowed++
					}
				}
				for _, filter := range client.Filters {
					if acltest.Matches(filter, topic) && check(client.ID, access.Read, routingkey.OfFilter(filter)) && !c.MayRead(client, topic) {
						fail("may subscribe to %q, which matches %q", filter, topic)
					}
				}
				// MQTT subscribers see both dots and slashes of a routing key as separators.
				for _, key := range []string{topic, strings.ReplaceAll(topic, "/", ".")} {
					if check("", access.Write, key) && !c.MayWrite(acltest.Client{User: client.User}, strings.ReplaceAll(key, ".", "/")) {
						fail("may write the routing key %q", key)
					}
				}
			}
		}
	}
	t.Logf("%d of %d operations allowed", allowed, asked)
	if allowed < asked/10 || allowed > asked*9/10 {
		t.Error("the cases are too one-sided")
	}
}

func TestConvertedACLKeepsMosquittosReservedTopics(t *testing.T) {
	control, err := convert(t, "user ann\ntopic $SYS/#\ntopic $CONTROL/#\n")
	if err != nil {
		t.Fatal(err)
	}
	for topic, want := range map[string]bool{
		"$SYS/broker/connection/host.bridge/state": true, "$SYS/broker/uptime": false, "$SYS": false, "$CONTROL": false,
	} {
		err := control.State().CheckTopic(access.Subject{User: "ann", VHost: "/", ClientID: "c"}, access.Write, "amq.topic", routingkey.OfFilter(topic))
		if (err == nil) != want {
			t.Errorf("%s: %v", topic, err)
		}
	}
}

func TestConvertedUsersOnlyPublishOutsideMQTT(t *testing.T) {
	control, err := convert(t, "user ann\ntopic users/ann/#\n")
	if err != nil {
		t.Fatal(err)
	}
	overMQTT := access.NewCache(control, access.Subject{User: "ann", VHost: "/", ClientID: "c"})
	outside := access.NewCache(control, access.Subject{User: "ann", VHost: "/"})
	session := access.Queue("mqtt-subscription-cqos1")
	for _, o := range []access.Operation{access.Configure, access.Write, access.Read} {
		if err := overMQTT.Check(o, session); err != nil {
			t.Error(err)
		}
		for _, r := range []access.Resource{session, access.Queue("amq.topic"), access.Exchange("mqtt-own-exchange"), access.Exchange("amq.topic")} {
			if err := outside.Check(o, r); (err == nil) != (o == access.Write && r == access.Exchange("amq.topic")) {
				t.Errorf("%s %v: %v", o, r, err)
			}
		}
	}
	if outside.CheckAny(session) == nil {
		t.Error("a passive declaration is allowed")
	}
}

func TestWarningsNameUsersWhoseTopicsNeedAttention(t *testing.T) {
	control, err := convert(t, "user old\nuser new\ntopic a/b\n")
	if err != nil {
		t.Fatal(err)
	}
	const old = `^(users\.{username}(\..*)?)$`
	apply(t, control, user("own"), user("a.b"), user("c.d"),
		user("old"), // with a new password
		permitTopic("old", "/", "amq.topic", "", old),
		permitTopic("own", "/", "amq.topic", old, old),
		permitTopic("a.b", "/", "events", `^{username}\.`, ""),
		permitTopic("c.d", "/", "events", `^{username}-`, ""))
	var got []string
	for _, w := range control.State().Warnings() {
		got = append(got, fmt.Sprint(w.Users, strings.Contains(w.Text, "Mosquitto")))
	}
	if want := []string{"[old] true", "[a.b] false"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
