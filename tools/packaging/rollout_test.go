//go:build linux

package packaging_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// statefulSet imitates Kubernetes' StatefulSet controller and its kubelets, for the manifest and real nodes. The controller's rules are
// those of updateStatefulSet in pkg/controller/statefulset/stateful_set_control.go, with the feature MaxUnavailableStatefulSet off.
// minReadySeconds counts as 0, which is stricter.
type statefulSet struct {
	*testing.T
	spec     manifest
	pods     []*pod
	revision int
	// keepsMajority fails the test if a pod gets SIGTERM while another is not running.
	keepsMajority bool
}

type pod struct {
	*brokertest.Node
	exists   bool
	revision int
	pending  bool          // no machine can run it
	preStop  *proc.Process // set while the pod is terminating
}

func newStatefulSet(t *testing.T) *statefulSet {
	brokertest.SkipIfShort(t)
	t.Parallel()
	s := &statefulSet{T: t, spec: readManifests(t, "kubernetes/millrace.yaml")["StatefulSet/millrace"].at("spec")}
	cluster := brokertest.NewClusterOf(t, s.spec.at("replicas").value.(int))
	for _, n := range cluster.Nodes {
		s.pods = append(s.pods, &pod{Node: n})
	}
	s.runUntil("a new cluster", s.rolledOut)
	cluster.AwaitReady(t)
	return s
}

func (p *pod) available() bool { return p.Running() && p.preStop == nil && p.Probe("ready") == nil }

// waiting reports whether the pod's hook has looked at the node at least twice, and has not let it stop.
func (p *pod) waiting() bool {
	return p.preStop != nil && strings.Count(p.preStop.Output.String(), "sleeping") >= 2
}

func (s *statefulSet) rolledOut() bool {
	return !slices.ContainsFunc(s.pods, func(p *pod) bool { return p.revision != s.revision || !p.available() })
}

func (s *statefulSet) runUntil(what string, done func() bool) {
	s.Helper()
	brokertest.EventuallyWithin(s.T, brokertest.ClusterTimeout, what, func() bool {
		s.control()
		for _, p := range s.pods {
			s.runKubelet(p)
		}
		return done()
	})
}

// control creates the missing pods, and then replaces the highest outdated one. With Parallel, it does not look at the pods below that.
func (s *statefulSet) control() {
	for _, p := range s.pods {
		if !p.exists {
			p.exists, p.revision = true, s.revision
		}
		if s.spec.text("podManagementPolicy") != "Parallel" && !p.available() {
			return
		}
	}
	for _, p := range slices.Backward(s.pods) {
		if p.revision != s.revision && p.preStop == nil {
			s.delete(p)
		}
		if !p.available() {
			return
		}
	}
}

// delete starts the pod's preStop hook.
func (s *statefulSet) delete(p *pod) {
	s.Helper()
	container := s.spec.at("template.spec.containers.0")
	var command []string
	for _, word := range container.at("lifecycle.preStop.exec.command").items() {
		command = append(command, strings.ReplaceAll(word.value.(string), "127.0.0.1:15692", p.HTTP))
	}
	if len(command) == 0 {
		command = []string{"true"}
	}
	tools := toolsOfImage(s.T)
	err := os.WriteFile(filepath.Join(tools, "sleep"), []byte("#!/bin/sh\necho sleeping; exec /bin/sleep 0.1"), 0o700)
	if err == nil {
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Env = []string{"PATH=" + tools + ":/usr/bin:/bin"}
		p.preStop, err = proc.Start(cmd)
	}
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(p.preStop.Kill)
}

// runKubelet starts a new pod, and stops a terminating one whose hook has ended.
func (s *statefulSet) runKubelet(p *pod) {
	s.Helper()
	switch {
	case p.preStop == nil:
		if p.exists && !p.pending && !p.Running() {
			p.Launch(s.T)
		}
	case !p.preStop.Running():
		if s.keepsMajority && slices.ContainsFunc(s.pods, func(other *pod) bool { return !other.Running() }) {
			s.Fatalf("%s is stopped while another pod is down", p.Name)
		}
		if p.Running() {
			p.Stop()
		}
		p.exists, p.preStop = false, nil
	}
}

// loseMachine kills a pod, and leaves it pending.
func (p *pod) loseMachine() {
	p.pending = true
	p.Kill()
}

func TestARolloutWaitsForAPodThatIsDown(t *testing.T) {
	s := newStatefulSet(t)
	s.pods[0].loseMachine()
	s.runUntil("the other pods to miss it", func() bool {
		return s.pods[2].Probe("may-stop") != nil && s.pods[1].available() && s.pods[2].available()
	})
	s.keepsMajority = true
	s.revision++
	s.runUntil("the last pod to wait", s.pods[2].waiting)
	s.runUntil("a declaration", func() bool { return brokertest.Run(t, "queue", "declare", "orders", "--data", s.pods[1].Dir).Code == 0 })
	s.pods[0].pending = false
	s.runUntil("the rollout", s.rolledOut)
}

func TestTheClusterComesBackAfterAllPodsAreDeleted(t *testing.T) {
	s := newStatefulSet(t)
	for _, p := range s.pods {
		s.delete(p)
	}
	s.runUntil("new pods", s.rolledOut)
}

// The new revision may be the repair.
func TestARolloutGoesOnWithoutAMajority(t *testing.T) {
	s := newStatefulSet(t)
	s.pods[0].loseMachine()
	s.pods[1].loseMachine()
	s.revision++
	s.runUntil("a new last pod", func() bool { return s.pods[2].revision == s.revision })
	s.pods[0].pending, s.pods[1].pending = false, false
	s.runUntil("the rollout", s.rolledOut)
}

// With several groups, a node may wait twice.
func TestStopTimeoutsOutlastTheHandoverWait(t *testing.T) {
	brokertest.SkipIfShort(t)
	duration := func(text string) time.Duration {
		d, err := time.ParseDuration(text)
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	needed := 2*duration(settingsInImage(t, []string{"MILLRACE_DEFAULT_PASS=secret"}, "serve", "--default-user=admin")["cluster-handover-wait"]) + time.Minute
	pod := readManifests(t, "kubernetes/millrace.yaml")["StatefulSet/millrace"].at("spec.template.spec")
	unit, err := os.ReadFile("millrace.service")
	if err != nil {
		t.Fatal(err)
	}
	_, setting, _ := strings.Cut(string(unit), "\nTimeoutStopSec=")
	for name, timeout := range map[string]string{
		"a pod":        pod.text("terminationGracePeriodSeconds") + "s",
		"a hung pod":   pod.text("containers.0.livenessProbe.terminationGracePeriodSeconds") + "s",
		"cluster.yaml": readManifests(t, "container/cluster.yaml")["<nil>/<nil>"].text("services.mq-1.stop_grace_period"),
		"the service":  strings.TrimSuffix(strings.Fields(setting)[0], "in"),
	} {
		if duration(timeout) < needed {
			t.Errorf("%s has %s to stop, want at least %v", name, timeout, needed)
		}
	}
}
