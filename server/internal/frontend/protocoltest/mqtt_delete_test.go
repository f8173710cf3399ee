package protocoltest_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/internal/access"
	frontmqtt "github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
)

// retain publishes retained messages, and returns the code for the last one.
func (p *mqttPeer) retain(topics ...string) (code mqtt.ReasonCode) {
	p.t.Helper()
	for i, topic := range topics {
		m := mqtt.Publish{Topic: []byte(topic), Payload: []byte("x"), Retain: true}
		if i == len(topics)-1 || i%500 == 499 { // one timeout must not cover thousands of messages
			m.QoS = 1
		}
		code = p.Publish(m)
	}
	return code
}

// deletes sends a DELETE as a user whose password is its name, and checks the status and the start of the response.
func (s *site) deletes(user, path, want string) {
	s.t.Helper()
	if got := s.server.API().As(user, user).Do(s.t, "DELETE", "/api/"+path, nil); !strings.HasPrefix(fmt.Sprint(got.StatusCode, " ", got.Text), want) {
		s.t.Errorf("%s deletes %s: got %s, want %s", user, path, got, want)
	}
}

func TestOperatorDeletesRetainedMessages(t *testing.T) {
	t.Parallel()
	s, deep := newSite(t, server.Config{}), "d"+strings.Repeat("/", 200)
	topics := []string{"$x/1", "a", "a/1", "a/1/state", "a/2/state", "ab", deep}
	for i := range 600 { // more than one scan
		topics = append(topics, fmt.Sprint("many/", i))
	}
	connectMQTT(t, s.address, mqtt.V5, "device").retain(append(topics, "z")...)
	for _, step := range [][2]string{
		{"", "400"},
		{"filter=a&prefix=a", "400"},
		{"filter=a%23", "400"},
		{"filter=", `200 {"deleted":0,`},
		{"filter=%23&dry_run=true", `200 {"deleted":607,`},
		{"filter=a", `200 {"deleted":1,`},
		{"filter=" + deep, `200 {"deleted":1,`},
		{"filter=a/%2B/state", `200 {"deleted":2,`},
		{"prefix=man", `200 {"deleted":600,`},
	} {
		s.deletes("guest", "mqtt-retained/%2F?"+step[0], step[1])
	}
	s.restart()
	s.lists("mqtt-retained", "topic", "$x/1", "a/1", "ab", "z")
	s.deletes("guest", "mqtt-retained/%2F?prefix=", `200 {"deleted":4,`)
}

func TestOperatorDeletesSessions(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	away := s.resume("meter-1", false, retainedWill("gone/1", 3600))
	away.subscribe("a:1", "$share/g/b:1")
	away.DisconnectWithWill()
	connected, clean := s.resume("meter-2", false), connectMQTT(t, s.address, mqtt.V5, "meter-3")
	s.resume("meter", false).Disconnect()
	s.resume("other", false).Disconnect()

	s.deletes("guest", "mqtt-sessions/%2F?prefix=&dry_run=true", `200 {"deleted":5,`)
	s.deletes("guest", "mqtt-sessions/%2F?client_id=meter", `200 {"deleted":1,`)
	s.deletes("guest", "mqtt-sessions/%2F?prefix=meter", `200 {"deleted":3,`)
	connected.ExpectClose(mqtt.AdministrativeAction)
	clean.ExpectClose(mqtt.AdministrativeAction)
	s.restart()
	s.lists("mqtt-sessions", "client_id", "other")
	s.lists("queues", "name")
	s.lists("mqtt-retained", "topic", "gone/1")
	s.resume("meter-1", false)
}

func TestDeletionsNeedPermissions(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	for user, pattern := range map[string]string{"ann": `^(amq\\.topic|mqtt-subscription-ann.*)$`, "bob": "^$"} {
		s.api("PUT", "users/"+user, `{"password":"`+user+`","tags":"monitoring"}`)
		s.api("PUT", "permissions/%2F/"+user, fmt.Sprintf(`{"configure":"%s","write":"%[1]s","read":".*"}`, pattern))
	}
	s.api("PUT", "topic-permissions/%2F/ann", `{"exchange":"amq.topic","write":"^ann/","read":".*"}`)
	s.resume("ann-1", false).Disconnect()
	s.resume("other", false).retain("ann/1", "ann.smith/1", "other/1")
	for _, list := range []string{"mqtt-retained", "mqtt-sessions"} {
		s.deletes("bob", list+"/%2F?prefix=", "401")
		s.deletes("ann", list+"/%2F?prefix=other", "401")
	}
	s.deletes("ann", "mqtt-retained/%2F?prefix=", `200 {"deleted":1,"refused":2,`)
	s.deletes("ann", "mqtt-sessions/%2F?prefix=", `200 {"deleted":1,"refused":1,`)
	s.lists("mqtt-retained", "topic", "ann.smith/1", "other/1")
	s.lists("mqtt-sessions", "client_id", "other")
}

// deleteAll deletes the sessions and retained messages that begin with prefix.
func (s *timedSite) deleteAll(prefix string) {
	s.t.Helper()
	all := frontmqtt.Deletion{Name: prefix, Prefix: true, Permits: access.NewUnlimited(s.broker.Control(), access.Subject{VHost: "/"})}
	_, err := s.mqtt.DeleteSessions(s.broker.Hosts()[0], all)
	s.check(err)
	_, err = s.mqtt.DeleteRetained(s.broker.Hosts()[0], all)
	s.check(err)
}

func TestDeletionsSurviveACrash(t *testing.T) {
	t.Parallel()
	s := newTimedSite(t)
	s.resume("kept", false).Disconnect()
	c := s.resume("old", false)
	c.subscribe("a:1")
	c.retain("kept", "old/1", "old/1", "old/2")
	s.deleteAll("old")
	s.crashFor(0, c)
	s.has("[kept]", "[kept]")
	s.hasQueues(0)
}

func TestRetainedMessagesAreListedWithTheirPayload(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	c := connectMQTT(t, s.address, mqtt.V5, "device")
	for topic, payload := range map[string]string{"binary": "\xff\x00", "long": strings.Repeat("x", 2000), "text": "20 \u00b0C"} {
		c.Publish(mqtt.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: 2, Retain: true})
	}
	s.restart()
	for query, want := range map[string]string{
		"topic=binary":          `[{"bytes":2,"payload":"/wA=","payload_encoding":"base64","qos":2}]`,
		"topic=long":            `[{"bytes":2000,"payload":"` + strings.Repeat("x", 1024) + `","payload_encoding":"string","qos":2}]`,
		"topic=text&truncate=4": `[{"bytes":6,"payload":"20 ","payload_encoding":"string","qos":2}]`,
		"topic=tex":             `[]`,
	} {
		if got := s.api("GET", "mqtt-retained?columns=bytes,payload,payload_encoding,qos&"+query, ""); got != want {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}
}

func TestDeletionOfRetainedMessagesKeepsToItsDryRun(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	device := connectMQTT(t, s.address, mqtt.V5, "device")
	device.retain("a/old")
	s.deletes("guest", "mqtt-retained/%2F?prefix=a&dry_run=true", `200 {"deleted":1,`)
	device.retain("a/new")
	s.deletes("guest", "mqtt-retained/%2F?prefix=a", `200 {"deleted":1,"refused":0,"skipped":1,`)
}

// deleteAndUndo deletes MQTT state, calls meanwhile, and undoes the deletion after a restart.
func (s *site) deleteAndUndo(path string, meanwhile func()) (undone api.UndoneBulk) {
	s.t.Helper()
	var deletion api.MQTTDeletion
	err := json.Unmarshal([]byte(s.api("DELETE", path, "")), &deletion)
	meanwhile()
	s.restart()
	if err = cmp.Or(err, json.Unmarshal([]byte(s.api("POST", "undo/%2F", fmt.Sprintf(`{"record":%d}`, deletion.Record))), &undone)); err != nil {
		s.t.Fatal(err)
	}
	return undone
}

func TestUndoOfDeletedRetainedMessagesKeepsNewerOnes(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	device := connectMQTT(t, s.address, mqtt.V5, "device")
	device.retain("a/1", "a/2", "b")
	undone := s.deleteAndUndo("mqtt-retained/%2F?prefix=a", func() {
		device.Publish(mqtt.Publish{Topic: []byte("a/2"), Payload: []byte("newer"), Retain: true, QoS: 1})
	})
	if undone.Retained != 1 || undone.RetainedLeftOut != 1 || undone.IsWhole() {
		t.Errorf("%+v", undone)
	}
	for range 2 {
		s.lists("mqtt-retained", "payload", "x", "newer", "x")
		s.restart()
	}
}

func TestUndoOfDeletedSessionsBringsBackSubscriptionsAndMessages(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	for _, id := range []string{"meter-1", "meter-2"} {
		device := s.resume(id, false)
		device.subscribe("a:1")
		device.Disconnect()
	}
	s.send("a")
	undone := s.deleteAndUndo("mqtt-sessions/%2F?prefix=meter", func() {
		device := s.resume("meter-2", false)
		device.subscribe("b:1")
		device.Disconnect()
	})
	if undone.Messages != 2 || undone.Queues != 1 || undone.Bindings != 2 {
		t.Errorf("%+v", undone)
	}
	s.send("a")
	for _, id := range []string{"meter-1", "meter-2"} {
		device := s.resume(id, true)
		for range 2 {
			if topic := string(device.Message().Topic); topic != "a" {
				t.Errorf("%s got a message of %q", id, topic)
			}
		}
	}
}

func TestUndoOfDeletedSessionsCountsTheBindingsThatItSkips(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	device := s.resume("meter", false)
	device.subscribe("a:1")
	device.Disconnect()
	s.api("PUT", "exchanges/%2F/orders", `{"type":"fanout"}`)
	s.api("POST", "bindings/%2F/e/orders/q/mqtt-subscription-meterqos1", `{}`)
	undone := s.deleteAndUndo("mqtt-sessions/%2F?prefix=meter", func() { s.api("DELETE", "exchanges/%2F/orders", "") })
	if undone.Bindings != 1 || undone.BindingsLeftOut != 1 || undone.IsWhole() {
		t.Errorf("%+v", undone)
	}
}

// stage sends a deletion below a prefix such as [api.PlanPrefix], and returns its plan or its result.
func (s *site) stage(prefix, path, token string) *api.Plan {
	s.t.Helper()
	line, _ := s.server.API().Stage(s.t, "DELETE", prefix+"/"+path, nil, token)
	if line.Error != "" {
		s.t.Fatalf("%s: %+v", path, line)
	}
	return cmp.Or(line.Plan, line.Result)
}

func TestAnApplyDeletesOnlyWhatItsPlanShowed(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	for _, id := range []string{"dev-10", "dev-1"} {
		device := s.resume(id, false)
		device.subscribe("a:1")
		device.Disconnect()
	}
	s.send("a")
	writer := connectMQTT(t, s.address, mqtt.V5, "writer")
	writer.retain("r/1", "r/2")
	const sessions, retained = "mqtt-sessions/%2F?prefix=dev-1", "mqtt-retained/%2F?filter=r/%23"
	plans := map[string]*api.Plan{}
	for path, want := range map[string]string{
		sessions: `2 sessions would be deleted, with 2 messages: "dev-1", "dev-10"`,
		retained: `2 retained messages would be deleted: "r/1", "r/2"`,
	} {
		if plans[path] = s.stage(api.PlanPrefix, path, ""); plans[path].Steps[0].Text != want || plans[path].Undo.Reach == "" {
			t.Errorf("the plan is %+v, want %s", plans[path], want)
		}
	}
	s.resume("dev-11", false).subscribe("b:1")
	writer.retain("r/2", "r/3")
	for path, p := range plans {
		s.stage(api.PlanPrefix, path, "") // the token counts, not the latest dry run
		if result := s.stage(api.ApplyPrefix, path, p.Token); result.Undo.Action == nil {
			t.Errorf("%s has no undo: %+v", path, result)
		}
	}
	s.lists("mqtt-sessions", "client_id", "dev-11", "writer")
	s.lists("mqtt-retained", "topic", "r/2", "r/3")
}
