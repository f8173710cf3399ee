package server_test

import (
	"encoding/json"
	"net/url"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// askAs sends a request as a user whose password is its name, and fails the test unless the answer has the given status.
func askAs(r *rig.Server, user, method, path, body string, status int) string {
	r.T.Helper()
	got := r.API().As(user, user).Do(r.T, method, "/api"+path, body)
	if got.StatusCode != status {
		r.T.Fatalf("%s %s as %s: %s; want %d", method, path, user, got, status)
	}
	return got.Text
}

// addTenant adds a user who may configure and write anything in the virtual host "/".
func addTenant(r *rig.Server, name, tags, read string) {
	r.T.Helper()
	askAs(r, "guest", "PUT", "/users/"+name, `{"password":"`+name+`","tags":"`+tags+`"}`, 201)
	askAs(r, "guest", "PUT", "/permissions/%2F/"+name, `{"configure":".*","write":".*","read":"`+read+`"}`, 201)
}

func TestOnlyItsUserOrAnAdministratorClosesAConnection(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	addTenant(s, "ann", "management", ".*")
	addTenant(s, "watcher", "monitoring", ".*")
	for _, closer := range []string{"ann", "guest"} {
		conn, refused := dialServer(s, "ann", "ann", "/")
		if conn == nil {
			t.Fatal(refused)
		}
		defer conn.Close()
		path := "/connections/" + url.PathEscape(conn.LocalAddr().String()+" -> "+conn.RemoteAddr().String())
		askAs(s, "watcher", "GET", path, "", 200)
		askAs(s, "watcher", "DELETE", path, "", 401)
		if _, err := conn.Channel(); err != nil {
			t.Errorf("after the refusal: %v", err)
		}
		askAs(s, closer, "DELETE", path, "", 204)
	}
}

func TestTenantSeesNoCountsOfTheWholeBroker(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{Config: server.Config{Limits: server.Limits{Connections: 1}}})
	addTenant(s, "ann", "management", ".*")
	conn, _ := s.Connect()
	defer conn.Close()
	for _, row := range []struct {
		path, field string
		status      int
	}{{"/overview", "churn_rates", 200}, {"/health/checks/below-node-connection-limit", "connections", 503}} {
		for user, sees := range map[string]bool{"ann": false, "guest": true} {
			var answer map[string]any
			if err := json.Unmarshal([]byte(askAs(s, user, "GET", row.path, "", row.status)), &answer); err != nil || (answer[row.field] != nil) != sees {
				t.Errorf("%s as %s: %s is %v, %v", row.path, user, row.field, answer[row.field], err)
			}
		}
	}
	if text := askAs(s, "ann", "GET", "/overview", "", 200); !strings.Contains(text, `"connections":0`) {
		t.Errorf("the tenant's overview: %s", text)
	}
}

func TestEventsOfAllVirtualHostsNeedMoreThanAWildcard(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	askAs(s, "guest", "PUT", "/queues/%2F/q", "", 201)
	addTenant(s, "alone", "management", ".*")
	askAs(s, "alone", "POST", "/bindings/%2F/e/amq.rabbitmq.event/e/amq.direct", `{"routing_key":"#"}`, 201) // no other virtual host exists yet
	askAs(s, "guest", "PUT", "/vhosts/other", `{}`, 201)
	for _, row := range []struct {
		user, tags, read string
		status           int
	}{
		{"tenant", "management", ".*", 401},
		{"excluded", "management", `^(?!amq\\.rabbitmq\\.event)`, 401},
		{"auditor", "management", `^(amq\\.rabbitmq\\.event|q)$`, 201},
		{"watcher", "monitoring", ".*", 201},
	} {
		addTenant(s, row.user, row.tags, row.read)
		askAs(s, row.user, "POST", "/bindings/%2F/e/amq.rabbitmq.event/q/q", `{"routing_key":"#"}`, row.status)
		askAs(s, row.user, "POST", "/bindings/%2F/e/amq.rabbitmq.event/e/amq.fanout", `{"routing_key":"#"}`, row.status)
		conn, refused := dialServer(s, row.user, row.user, "/")
		if conn == nil {
			t.Fatal(refused)
		}
		defer conn.Close()
		ch, err := conn.Channel()
		rig.Must(t, err)
		if err := ch.QueueBind("q", "user.*", "amq.rabbitmq.event", false, nil); (err == nil) != (row.status == 201) {
			t.Errorf("%s binds over AMQP: %v", row.user, err)
		}
	}
}
