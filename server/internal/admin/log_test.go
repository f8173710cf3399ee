package admin_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
)

func TestTheLogIsReadWithKnownFlagsOnly(t *testing.T) {
	f := newFixture(t)
	var ran *logquery.Query
	f.api.LogTool = func(_ context.Context, q *logquery.Query, emit logquery.Emit) error {
		switch ran = q; q.View {
		case logquery.Stat:
			return errors.New("the log has no queue \"x\"")
		case logquery.Bindings:
			return logquery.BeforeHistory.Errorf("too early")
		}
		err := emit(logquery.Frame{Out: []byte(`{"lsn":1}` + "\n")})
		if q.View == logquery.Files {
			return cmp.Or[error](emit(logquery.Frame{Warning: &logquery.Warning{Kind: logquery.Damaged, Text: "file 1: cut short"}}), logquery.Faults)
		}
		return err
	}
	if text := f.want(http.StatusOK, "GET", "/api/log/queue?name=--data&at=5", ""); text != "{\"lsn\":1}\n" {
		t.Errorf("the answer is %q", text)
	}
	if ran.View != logquery.Queue || ran.At != "5" || !slices.Equal(ran.Queues, []string{"--data"}) || !ran.Scope.All {
		t.Errorf("ran %+v", ran)
	}
	f.wantText(http.StatusBadRequest, "/api/log/bindings?at=5", `"error":"before_history"`, "too early")
	if text := f.want(http.StatusBadRequest, "GET", "/api/log/stat?queue=x", ""); !strings.Contains(text, "no queue") {
		t.Errorf("the refusal is %s", text)
	}
	if text := f.want(http.StatusOK, "GET", "/api/log/ls", ""); !strings.HasSuffix(text, "{\"kind\":\"error\",\"reason\":\"file 1: cut short\"}\n") {
		t.Errorf("a fault after the first line is told as %q", text)
	}
	ran = nil
	f.want(http.StatusBadRequest, "GET", "/api/log/cat?data=/etc", "")
	f.want(http.StatusBadRequest, "GET", "/api/log/tail?follow=true", "")
	f.want(http.StatusNotFound, "GET", "/api/log/compact", "")
	f.addUser("ann", []string{"monitoring"}, "/")
	f.user = "ann"
	f.want(http.StatusUnauthorized, "GET", "/api/log/cat", "")
	if ran != nil {
		t.Errorf("ran %+v", ran)
	}
}

func TestMessagesAreReplayed(t *testing.T) {
	f := newFixture(t)
	publish := func(key string, n int) {
		f.want(http.StatusOK, "POST", "/api/exchanges/%2F/amq.default/publish",
			fmt.Sprintf(`{"properties":{"delivery_mode":2,"message_id":"m%d"},"routing_key":%q,"payload":"%d","payload_encoding":"string"}`, n, key, n))
	}
	got := func(queue string) (got string) {
		text := f.want(http.StatusOK, "POST", "/api/queues/%2F/"+queue+"/get", `{"count":9,"encoding":"auto","ackmode":"ack_requeue_false"}`)
		for _, part := range strings.Split(text, `"payload":"`)[1:] {
			got += part[:1]
		}
		return got
	}
	for _, name := range []string{"orders", "copy"} {
		f.want(http.StatusCreated, "PUT", "/api/queues/%2F/"+name, "")
	}
	for n := range 3 {
		publish("orders", n)
	}
	then := f.published()
	f.want(http.StatusNoContent, "DELETE", "/api/queues/%2F/orders/contents", "")
	publish("orders", 3)
	all := f.published()
	var last *logquery.Query
	f.api.LogTool = func(_ context.Context, q *logquery.Query, emit logquery.Emit) error {
		last = q
		planned := all
		if q.Replay.Missing {
			planned = then
		}
		for _, lsn := range planned {
			if q.Top == 5 {
				_ = emit(logquery.Frame{Out: fmt.Appendf(nil, "{\"lsn\":%d,\"kind\":\"publish\",\"size\":1}\n", lsn)})
			}
			_ = emit(logquery.Frame{Send: []logquery.PlannedMessage{{LSN: uint64(lsn), Size: 1}}})
		}
		return emit(logquery.Frame{Planned: &logquery.Planned{Time: "then"}})
	}
	found := func(of []segment.LSN) string {
		return fmt.Sprintf(`{"kind":"found","messages":%d,"bytes":%[1]d,"first":%d,"last":%d,"time":"then"}`+"\n", len(of), of[0], of[len(of)-1])
	}
	const done = `{"kind":"replayed","messages":%d,"unrouted":%d,"gone":0,"arrived":%d,"done":true,"complete":%t}` + "\n"
	replay := func(body, want string) {
		t.Helper()
		if text := f.want(http.StatusOK, "POST", "/api/replay/%2F", body); !sameLines(text, want) {
			t.Errorf("%s: the answer is\n%s, want\n%s", body, text, want)
		}
	}

	// A dry run shows the first messages, and publishes none.
	look := `{"lsn":%d,"kind":"publish","size":1}` + "\n"
	replay(`{"queue":"orders","at":"17","to_queue":"orders","missing":true,"dry_run":true}`,
		fmt.Sprintf(look+look+look, then[0], then[1], then[2])+found(then))

	// A purge is undone: the message that came after it is there once.
	replay(`{"queue":"orders","at":"17","to_queue":"orders","missing":true}`, found(then)+fmt.Sprintf(done, 3, 0, 3, true))
	if got := got("orders"); got != "3012" {
		t.Errorf("the queue has %q", got)
	}

	// What a search finds goes elsewhere, at a pace.
	began := time.Now()
	replay(`{"select":{"exchange":"","key":"orders","since":"10m"},"to_queue":"copy","rate":50}`, found(all)+fmt.Sprintf(done, 4, 0, 4, true))
	if took := time.Since(began); took < 60*time.Millisecond {
		t.Errorf("4 messages at 50 a second took %v", took)
	}
	if got := got("copy"); got != "0123" {
		t.Errorf("the copy has %q", got)
	}
	if last.View != logquery.Plan || !slices.Equal(last.Keys, []string{"orders"}) || !slices.Equal(last.VHosts, []string{"/"}) {
		t.Errorf("ran %+v", last)
	}

	// To an exchange that leads nowhere.
	replay(`{"queue":"orders","at":"17","to_exchange":"amq.fanout"}`, found(all)+fmt.Sprintf(done, 4, 4, 0, false))

	for body, want := range map[string]string{
		`{"to_queue":"copy"}`:                                          "either queue or select",
		`{"queue":"orders","select":{},"to_queue":"copy"}`:             "either queue or select",
		`{"select":{}}`:                                                "one of to_queue",
		`{"queue":"orders","to_exchange":"amq.fanout","missing":true}`: "missing requires to_queue",
		`{"queue":"orders","to_queue":"nowhere"}`:                      "not found",
		`{"select":{"data":"/etc"},"to_queue":"copy"}`:                 "no field",
		`{"select":{"key":1},"to_queue":"copy"}`:                       "must be a string",
		`{"select":"all","to_queue":"copy"}`:                           "must be an object",
		`{"queue":"orders","to_queue":"copy","rate":-1}`:               "negative",
	} {
		if text := f.want(http.StatusBadRequest, "POST", "/api/replay/%2F", body); !strings.Contains(text, want) {
			t.Errorf("%s: %s, want %q", body, text, want)
		}
	}
}

// sameLines compares lines of JSON, whatever the order of their fields.
func sameLines(a, b string) bool {
	read := func(text string) (all []any) {
		for line := range strings.Lines(text) {
			var v any
			_ = json.Unmarshal([]byte(line), &v)
			all = append(all, v)
		}
		return all
	}
	return reflect.DeepEqual(read(a), read(b))
}

// published are the records of the log that are messages.
func (f *fixture) published() (all []segment.LSN) {
	f.Helper()
	view := f.broker.NewView()
	defer view.Release()
	for lsn := segment.LSN(1); ; lsn++ {
		err := view.Read(lsn, func(r segment.Record) error {
			if r.Kind() == segment.KindPublish {
				all = append(all, lsn)
			}
			return nil
		})
		if err != nil {
			return all
		}
	}
}
