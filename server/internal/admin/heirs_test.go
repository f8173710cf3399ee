package admin_test

import (
	"context"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// declareAs declares a durable queue as a user.
func (f *fixture) declareAs(user, queue, arguments string) {
	f.Helper()
	f.user = user
	f.want(201, "PUT", "/api/queues/%2F/"+queue, `{"durable":true,"arguments":{`+arguments+`}}`)
	f.user = "guest"
}

func TestDeadLettersDoNotReturnToAnotherUsersQueue(t *testing.T) {
	f := newFixture(t)
	f.addUser("ann", []string{"management"}, "/")
	f.addUser("bob", []string{"management"}, "/")
	f.declareAs("guest", "dead", "")
	letters := 0
	for queue, heir := range map[string]string{"own": "ann", "taken": "bob"} {
		f.declareAs("ann", queue, `"x-dead-letter-exchange":"","x-dead-letter-routing-key":"dead"`)
		f.publish(queue, "m")
		f.getMessages(queue, "reject_requeue_false")
		letters++
		f.eventually("the dead letter", func() bool { return f.messages("dead") == letters })
		f.want(204, "DELETE", "/api/queues/%2F/"+queue, "")
		f.declareAs(heir, queue, "")
	}
	f.wantMove("dead", `{"to_origin":true}`, 200, `{"left":1,"moved":1}`)
	if got := f.getMessages("taken", "browse"); len(got) > 0 {
		t.Errorf("the other user's queue has %v", got)
	}
	f.wantMove("dead", `{"to_queue":"taken"}`, 200, `"moved":1`)
}

func TestUndoIntoAnotherUsersQueueNeedsForce(t *testing.T) {
	f := newFixture(t)
	f.addUser("bob", []string{"management"}, "/")
	f.declareAs("guest", "q", "")
	f.publish("q", "m")
	f.want(204, "DELETE", "/api/queues/%2F/q", "")
	f.declareAs("bob", "q", "")
	if text := f.want(400, "POST", "/api/undo/%2F", `{"queue":"q"}`); !strings.Contains(text, "--force") {
		t.Errorf("the refusal does not say what to do: %s", text)
	}
	if text := f.want(200, "POST", "/api/undo/%2F", `{"queue":"q","force":true}`); !strings.Contains(text, `"messages":1`) {
		t.Errorf("forced: %s", text)
	}
}

func TestReplayRefusesAnUnreadableQueue(t *testing.T) {
	f := newFixture(t)
	f.declareAs("guest", "q", "")
	f.api.LogTool = func(context.Context, *logquery.Query, logquery.Emit) error { return nil }
	if err := f.broker.ChangeAccess(access.SetPermission{Permission: access.Permission{User: "guest", VHost: "/", Write: ".*", Read: "^q$"}}); err != nil {
		t.Fatal(err)
	}
	f.want(401, "POST", "/api/replay/%2F", `{"queue":"secret","to_queue":"q"}`)
}

func TestMoveNeedsPermissionForItsQueueAndMemory(t *testing.T) {
	f := newFixture(t)
	f.addUser("ann", []string{"management"})
	f.declareAs("guest", "source", "")
	f.declareAs("guest", "victim", "")
	f.publish("source", "m")
	permit := func(write string, memory int64) {
		if err := f.broker.ChangeAccess(
			access.SetPermission{Permission: access.Permission{User: "ann", VHost: "/", Write: write, Read: ".*"}},
			access.SetVHostLimits{VHost: "/", Limits: access.Limits{access.MaxClientMemory: memory}},
		); err != nil {
			t.Fatal(err)
		}
	}
	f.user = "ann"
	for _, c := range []struct {
		write  string
		memory int64
		answer string
	}{
		{"^amq.default$", 1 << 30, "write access to queue 'victim'"},
		{".*", 1 << 20, string(access.MaxClientMemory)},
		{".*", 1 << 30, `"moved":1`},
	} {
		permit(c.write, c.memory)
		if text := f.ask("POST", "/api/queues/%2F/source/move", `{"to_queue":"victim"}`).Body.String(); !strings.Contains(text, c.answer) {
			t.Errorf("write %q, memory %d: %s, want %s", c.write, c.memory, text, c.answer)
		}
	}
}
