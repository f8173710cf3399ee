package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

const applyCommand = `.*To apply: millrace ([^\n]*)`

func (in *incident) declare(name string, arguments amqp.Table) {
	_, err := in.c.QueueDeclare(name, true, false, false, false, arguments)
	check(in.t, err)
}

func (in *incident) send(queue string, headers amqp.Table, bodies ...string) {
	for _, body := range bodies {
		m := brokertest.Persistent(body)
		m.Headers = headers
		in.c.SendConfirmed("", queue, m)
	}
}

// Each target has old1 and old2, and gets n1 to n3. The printed command must do what was foretold, and leave a later message alone.
func TestDryRunForetellsWhatTheTargetLoses(t *testing.T) {
	in := newIncident(t)
	in.declare("spill", amqp.Table{"x-max-length": 1})
	const full = `1 message would be \w+\n +2 messages would be left in place: [^\n]*(no room|is full)`
	spilling := func(overflow string) amqp.Table {
		return amqp.Table{"x-max-length": 3, "x-overflow": overflow, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "spill"}
	}
	for name, c := range map[string]struct {
		arguments           amqp.Table
		says                string
		target, stay, spill []string
	}{
		"length": {amqp.Table{"x-max-length": 3}, full, []string{"old1", "old2", "n1"}, []string{"n2", "n3"}, nil},
		"bytes":  {amqp.Table{"x-max-length-bytes": 10}, full, []string{"old1", "old2", "n1"}, []string{"n2", "n3"}, nil},
		"values": {amqp.Table{"x-last-value-key": "k"}, "3 messages would be replaced.*lose 1 message that", []string{"old1", "n3"}, nil, nil},
		"full-values": {
			amqp.Table{"x-last-value-key": "k", "x-max-length": 3, "x-overflow": "reject-publish"},
			"1 message would be replaced.*2 messages would be left in place",
			[]string{"old1", "n1"},
			[]string{"n2", "n3"},
			nil,
		},
		"rejects": {spilling("reject-publish"), full, []string{"old1", "old2", "n1"}, []string{"n2", "n3"}, nil},
		"chain":   {spilling("drop-head"), full, []string{"old1", "old2", "n1"}, []string{"n2", "n3"}, nil},
		"passes":  {spilling("reject-publish-dlx"), `1 message would be routed to queue "spill".*1 message would be dead-lettered`, []string{"old1", "old2", "n1"}, []string{"n3"}, []string{"n2"}},
	} {
		for verb, line := range map[string]string{"move": "queue move --dry-run a ", "retry": "queue retry a --to "} {
			target := name + "-" + verb
			in.declare(target, c.arguments)
			in.send(target, nil, "old1")
			in.send(target, amqp.Table{"k": "x"}, "old2")
			in.send("a", amqp.Table{"k": "x"}, "n1", "n2", "n3")
			apply := in.run(line+target, c.says+applyCommand)
			in.c.WantReady("a", 3)
			in.send("a", nil, "late")
			in.run(apply, "")
			in.c.WantReady("spill", len(c.spill))
			in.c.WantBodies(target, c.target...)
			in.c.WantBodies("a", append(c.stay, "late")...)
			in.c.WantBodies("spill", c.spill...)
		}
	}
}

func TestDryRunForetellsWhatAReleaseOrACancelDoesToOthers(t *testing.T) {
	in := newIncident(t)
	later := amqp.Table{"x-opt-delivery-delay": 3_600_000, "k": "x"}
	for name, arguments := range map[string]amqp.Table{"drop": {"x-max-length": 1}, "replace": {"x-last-value-key": "k"}} {
		in.declare(name, arguments)
		in.send(name, later, "scheduled")
		in.send(name, amqp.Table{"k": "x"}, "ready")
		apply := in.run("queue release --all --dry-run "+name, "1 message would be released.*1 message would be "+name+".*not selected"+applyCommand)
		in.send(name, later, "late")
		in.run(apply, "^1 message released")
		in.c.WantBodies(name, "scheduled")
		in.run(in.run("queue cancel --all --dry-run "+name, applyCommand), "^1 message cancelled")
	}

	in.declare("grouped", amqp.Table{"x-message-groups": true, "x-retry-delays": "1h"})
	in.send("grouped", amqp.Table{"x-group-id": "g"}, "first", "second")
	check(t, in.c.Fetch("grouped").Reject(false))
	in.c.WantBodies("grouped")
	in.run(in.run("queue cancel grouped --all --dry-run", "later messages of 1 blocked group"+applyCommand), "^1 message cancelled")
	in.c.WantBodies("grouped", "second")
}

func TestIgnoredOrMisreadInputIsNamed(t *testing.T) {
	in := newIncident(t)
	as := in.user("ops", "administrator")
	in.send("dead", nil, "order 4711", "order 14711")
	one := "queue retry dead --record " + in.run("queue messages dead", `record (\d+)`)
	const hyphen = `^(?:Discard.*only selector "tenant-id=1")?[^"]*double quotes: "tenant-id"[^"]*$` // exactly once
	for line, want := range map[string]string{
		"queue discard dead --selector tenant-id=1":   hyphen,
		"log cat --selector tenant-id=1":              hyphen,
		"log search --selector tenant-id=1":           hyphen,
		"queue discard dead --selector Odd":           "has a value for Odd",
		"queue groups dead --header eror":             `has the header "eror"`,
		"queue discard dead --text 4711":              `Near matches that stay: 1\..*Stays: record \d+  order 14711`,
		"queue discard dead --text 4711 --partial":    `in 1 message, .*such as in record \d+  order 14711`,
		"queue groups dead --text 4711":               `in 1 message, .*such as in record \d+  order 14711`,
		"queue discard dead --text rejected":          "in 8 messages, .*x-death",
		"queue move dead a --key k --dry-run":         "routing key is ignored",
		one + ` --edit {"headers":{"a":1}} --yes`:     `unknown field "headers"`,
		one + ` --edit {"remove_headers":["absent"]}`: `with edited properties.*no header "absent"`,
		one + " --edit {}":                            "changes nothing",
		one + " --to=":                                "--to is empty",
	} {
		in.run(line, want)
		in.run(line+as, want)
	}
	in.c.WantReady("dead", 10)
}

func TestARetryAndADiscardTakeWholeWords(t *testing.T) {
	in := newIncident(t)
	type sent struct {
		key string
		amqp.Publishing
	}
	inEachField := func(text string) []sent {
		return []sent{
			{"k", amqp.Publishing{Body: []byte(`{"total":"` + text + `"}`)}},
			{"k", amqp.Publishing{CorrelationId: text}},
			{"k", amqp.Publishing{Headers: amqp.Table{"order": amqp.Table{"ids": []any{text}}}}},
			{"order." + text, amqp.Publishing{}},
		}
	}
	whole := append(inEachField("4711"), sent{"k", amqp.Publishing{Body: []byte("?id=4711%20")}}, sent{"k", amqp.Publishing{Body: []byte("[4711,50]")}})
	near := slices.Concat(inEachField("14711"), inEachField("4711,50 EUR"), inEachField("4711\u00ad0"))
	for i, command := range []string{"discard work", "retry work --to a"} {
		in.declare("work", nil)
		in.c.Must(in.c.QueueBind("work", "", "amq.fanout", false, nil))
		for _, m := range slices.Concat(whole, near) {
			in.c.SendConfirmed("amq.fanout", m.key, m.Publishing)
		}
		blank := brokertest.Run(t, append(strings.Fields("queue "+command), "--text", " ", "--yes", "--data", in.Dir)...)
		if blank.Code == 0 || !strings.Contains(blank.Stderr, "only spaces") {
			t.Errorf("%s with a space for its text: %+v", command, blank)
		}
		in.run("queue groups work --text 4711 --json", fmt.Sprintf(`"matched":%d,`, len(whole)+len(near)))
		in.run("queue "+command+" --text 4711 --yes", fmt.Sprintf(`Near matches that stay: %d\..*Stays: record \d+  \{"total":"4711,50 EUR"\}`, len(near)))
		in.c.WantReady("work", len(near))
		in.c.WantReady("a", i*len(whole))
		in.run("queue "+command+" --text 4711 --partial", `--partial.*--yes|--yes.*--partial`)
		in.run("queue "+command+" --text 4711 --partial --yes", "")
		in.c.WantReady("work", 0)
	}
}
