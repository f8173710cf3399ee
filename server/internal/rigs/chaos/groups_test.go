//go:build linux

package main

import (
	"errors"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// The two hosts have a flow of the same name that has sent the same numbers, so only the tag in the body differs.
func TestAMessageOfAnotherHostFailsTheRun(t *testing.T) {
	for sender, want := range map[string]error{"roaming-2": nil, "roaming-1": errForeign, "host-1": errForeign} {
		var got error
		own := &flow{name: "classic", host: "roaming-2"}
		l := &load{vhost: roamingHost, tag: own.host, flows: []*flow{own}, fail: func(err error) { got = err }}
		sendThree(t, own)
		m := sendThree(t, &flow{name: own.name, host: sender})[0]
		wantError(t, l.record(amqp.Delivery{Body: m.body()}, "classic", nil), "")
		if !errors.Is(got, want) || own.delivered.Contains(m.number) != (want == nil) {
			t.Errorf("from %s: got error %v, want %v; delivered are %v", sender, got, want, &own.delivered)
		}
	}
}

func TestOnlyAGroupWithoutMajorityMustNotConfirm(t *testing.T) {
	via := new(node)
	via.minority[2].Store(1)
	for group, want := range map[int]string{1: "", 2: "without a majority"} {
		f := &flow{name: "f", group: group}
		wantError(t, f.confirm(f.send(via, 1)), want)
	}
}

func TestANodeWithTwoMoreVotersThanAnotherIsUneven(t *testing.T) {
	named := func(name string) *node { return &node{Node: proc.Node{Name: name}} }
	a, b, c, d := named("a"), named("b"), named("c"), named("d")
	members, abc, dab := []*node{a, b, c, d}, placement{leader: a, followers: []*node{b, c}}, placement{leader: d, followers: []*node{a, b}}
	wantError(t, checkEven(members, []placement{abc, dab}, placement.voters), "")
	wantError(t, checkEven(members, []placement{abc, abc}, placement.voters), "have [2 2 2 0]")
}

func TestBothShapesShareTheTimeUnlessOneIsChosen(t *testing.T) {
	for o, want := range map[options]string{
		{}:                    "3/1 for 1m0s;5/4 for 1m0s;",
		{control: true}:       "3/1 for 2m0s;",
		{fault: "removal"}:    "5/4 for 2m0s;",
		{groups: 2}:           "3/2 for 2m0s;",
		{nodes: 5, groups: 4}: "5/4 for 2m0s;",
		{nodes: 5}:            "",
	} {
		o.duration = 2 * time.Minute
		shapes, err := o.shapes()
		got := ""
		for _, s := range shapes {
			got += fmt.Sprintf("%d/%d for %v;", s.nodes, s.groups, s.duration)
		}
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%+v: got %q and error %v, want %q", o, got, err, want)
		}
	}
}
