package modeltest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// The model cannot predict timers, bridges or consumers that race. This workload has them, and only the conservation check judges it.
// A seed fixes the queues and their features; what clients then do also depends on timing.

// seedsForAllPairs is the number of consecutive seeds that cover every pair of features.
const seedsForAllPairs = 16

// The queues are in nearHost, and the other ends of their bridges in farHost.
const nearHost, farHost = "/", "far"

var onlyApp = flag.String("model.app", "", "the only application that TestFeaturePairs plays, such as app07")

func TestFeaturePairs(t *testing.T) {
	playSeeds(t, testsize.Pick[uint64](seedsForAllPairs, 2*seedsForAllPairs, 400), config{script: playPairs, flags: wholeHistory})
}

func TestFeaturePairsOnACluster(t *testing.T) {
	playSeeds(t, testsize.Pick[uint64](1, 1, 100), config{script: playPairs, flags: wholeHistory, clusterTest: t})
}

func TestSeedsCoverEveryPairOfFeatures(t *testing.T) {
	for _, first := range []uint64{1, 1000} {
		var played [][]feature
		for seed := range uint64(seedsForAllPairs) {
			played = append(played, combinations(first+seed)...)
		}
		for i, a := range features {
			for _, b := range features[:i] {
				if !slices.ContainsFunc(played, func(c []feature) bool { return slices.Contains(c, a) && slices.Contains(c, b) }) {
					t.Errorf("no seed from %d on combines %s with %s", first, a, b)
				}
			}
		}
	}
}

// combinations returns the features of each queue of a seed: its share of the pairs, some with a third feature.
func combinations(seed uint64) (all [][]feature) {
	random, n := rand.New(rand.NewPCG(seed, 1)), seed
	for i, a := range features {
		for _, b := range features[:i] {
			if n++; n%seedsForAllPairs != 0 {
				continue
			}
			c := []feature{b, a}
			if third := features[random.IntN(len(features))]; random.IntN(2) == 0 && !slices.Contains(c, third) {
				c = append(c, third)
			}
			all = append(all, c)
		}
	}
	return all
}

func playPairs(r *run) {
	for _, host := range []string{nearHost, farHost} {
		r.call("PUT", path("vhosts", host), model.IgnoredHeaders{}, nil)
	}
	r.putPermission(farHost, model.Admin, allRights)
	proxy := brokertest.StartProxy(r.test, r.entry().amqp)
	var apps []*app
	for i, c := range combinations(r.seed) {
		if a := newApp(r, i, c, proxy.Address); *onlyApp == "" || a.id == *onlyApp {
			apps = append(apps, a)
		}
	}
	defer func() {
		for i, a := range apps {
			a.disconnect()
			r.log = slices.Insert(r.log, 1+i, fmt.Sprintf("%s: %q, arguments %v, policy %v, bridges %v", a.id, a.features, a.arguments, a.policy, a.bridges))
		}
	}()
	r.together(apps, (*app).declare)
	r.plan("work")
	r.together(apps, (*app).work)
	r.interrupt(proxy)
	r.plan("work again")
	r.together(apps, (*app).work)
	if r.seed%4 == 1 { // it takes a second
		r.fillHost(apps)
	}
	r.plan("drain the queues, since a backlog would keep the federation links idle")
	_, err := r.ledger.Check(context.Background(), r.underTest())
	r.must(err)
	r.eventually(r.stoppedBridge)
	r.plan("come to rest with consumers that want only some messages")
	r.together(apps, (*app).linger)
	r.must(r.ledger.AwaitRest(context.Background(), r.underTest()))
}

// fillHost lets the applications and bridges work in a virtual host that is over max-stored-bytes, and then lifts the limit.
func (r *run) fillHost(apps []*app) {
	limit := path("vhost-limits", nearHost, "max-stored-bytes")
	r.plan("work in a full virtual host")
	r.call("PUT", limit, object{"value": 1}, nil)
	r.together(apps, (*app).workWhileFull)
	r.plan("lift the limit")
	r.call("DELETE", limit, nil, nil)
	r.together(apps, (*app).awaitConfirms)
}

// stoppedBridge describes a bridge that does not run.
func (r *run) stoppedBridge() string {
	var bridges []struct{ VHost, Name, State, Cause string }
	r.call("GET", "bridges", nil, &bridges)
	for _, b := range bridges {
		if b.State != "running" && b.State != "unused" { // streams are not federated
			return fmt.Sprintf("a bridge does not run: %+v", b)
		}
	}
	return ""
}

// interrupt cuts the connections of the bridges, and mostly ends the broker or the leader too.
func (r *run) interrupt(proxy *brokertest.Proxy) {
	how := pick(r, "cut the bridges", "stop", "kill -9")
	r.plan("%s", how)
	r.ledger.Fault()
	if how == "cut the bridges" {
		proxy.Cut()
		return
	}
	r.call("PUT", "global-parameters/barrier", object{"value": 1}, nil) // syncs the notes of duplicates

	proxy.Redirect("") // another process may get the port
	if how == "stop" {
		r.stop()
	} else {
		r.kill()
	}
	if r.cluster != nil {
		r.cluster.Start(r.cluster.t)
	}
	r.start(r.dir)
	proxy.Redirect(r.entry().amqp)
}

// together lets all applications act at once, each in a goroutine.
func (r *run) together(apps []*app, act func(*app)) {
	errs := make([]error, len(apps))
	var running sync.WaitGroup
	for i, a := range apps {
		a.entries = r.entries
		running.Go(func() {
			if err := catch(func() { act(a) }); err != nil {
				errs[i] = fmt.Errorf("%s %q: %w", a.queue, a.features, err)
			}
		})
	}
	running.Wait()
	r.must(errors.Join(errs...))
}

// catch returns the failure that would have ended the run.
func catch(act func()) (err error) {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case failure:
			err = cause.error
		default:
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	act()
	return nil
}
