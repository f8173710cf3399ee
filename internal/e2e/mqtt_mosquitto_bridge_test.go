package e2e_test

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// findMosquitto returns the path of Mosquitto, or skips the test.
func findMosquitto(t *testing.T) string {
	t.Helper()
	program, err := exec.LookPath("mosquitto")
	if err != nil {
		if program, err = exec.LookPath("/usr/sbin/mosquitto"); err != nil {
			t.Skip("not checked: mosquitto is not installed")
		}
	}
	return program
}

// runMosquitto starts Mosquitto with a configuration file. stop sends it a signal and waits for it to exit; the end of the test kills it.
func runMosquitto(t *testing.T, program, conf string) (stop func(syscall.Signal)) {
	t.Helper()
	p := brokertest.StartProcess(t, exec.Command(program, "-c", conf))
	log := &p.Output
	brokertest.Eventually(t, "the start of Mosquitto", func() bool {
		if strings.Contains(log.String(), "Error") {
			t.Fatal(log.String())
		}
		return strings.Contains(log.String(), " running")
	})
	return func(signal syscall.Signal) {
		p.Signal(signal)
		<-p.Exited
	}
}

// bridgeKind is one combination of a bridge's options.
type bridgeKind struct {
	version, direction            string
	private, notifications, clean bool
}

func (k bridgeKind) String() string {
	return fmt.Sprintf("%s-%s-private-%t-notify-%t-clean-%t", k.version, k.direction, k.private, k.notifications, k.clean)
}

func allBridgeKinds() (all []bridgeKind) {
	for _, version := range []string{"mqttv31", "mqttv311", "mqttv50"} {
		for _, direction := range []string{"in", "out", "both"} {
			for bits := range 8 {
				all = append(all, bridgeKind{version, direction, bits&1 != 0, bits&2 != 0, bits&4 != 0})
			}
		}
	}
	return all
}

func TestMosquittoBridgesOfEveryKind(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	program, kinds := findMosquitto(t), allBridgeKinds()
	address, port := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t)), brokertest.FreePort(t)
	b := brokertest.Start(t, t.TempDir(), "--mqtt", address, "--sync", "os")
	conf := fmt.Sprintf("listener %d 127.0.0.1\nuser root\nset_tcp_nodelay true\nallow_anonymous true\n", port)
	for i, k := range kinds {
		conf += fmt.Sprintf("connection %[1]v\naddress %[2]s\nremote_clientid %[1]v\ntopic %[1]v/# %[3]s %[4]d\nbridge_protocol_version %[5]s\n"+
			"try_private %[6]t\nnotifications %[7]t\ncleansession %[8]t\n", k, address, k.direction, i%3, k.version, k.private, k.notifications, k.clean)
	}
	here := dialPeer(t, address, "", "here", nil)
	here.subscribe("+/out")
	watcher := dialPeer(t, address, "", "watcher", nil)
	watcher.subscribe("$SYS/broker/connection/#")
	stop := runMosquitto(t, program, writeTestFile(t, "mosquitto.conf", conf))
	there := dialPeer(t, fmt.Sprint("127.0.0.1:", port), "", "there", nil)
	there.subscribe("+/in")

	// A retained message arrives whenever the bridge connects. After that, the bridge must also pass on other messages.
	for _, payload := range []string{"retained", "live"} {
		var in, out []mqttMessage
		for _, k := range kinds {
			if m := (mqttMessage{k.String() + "/in", payload}); k.direction != "out" {
				here.publish(m.topic, payload, payload == "retained")
				in = append(in, m)
			}
			if m := (mqttMessage{k.String() + "/out", payload}); k.direction != "in" {
				there.publish(m.topic, payload, payload == "retained")
				out = append(out, m)
			}
		}
		here.awaitAll(out...)
		there.awaitAll(in...)
	}
	states := func(payload string) (all []mqttMessage) {
		for _, k := range kinds {
			if k.notifications {
				all = append(all, mqttMessage{fmt.Sprintf("$SYS/broker/connection/%v/state", k), payload})
			}
		}
		return all
	}
	watcher.awaitAll(states("1")...)
	if log := b.Stderr.String(); strings.Contains(log, "refused") || strings.Contains(log, "closing connection") {
		t.Errorf("a bridge had to try again:\n%s", log)
	}
	stop(syscall.SIGKILL)
	watcher.awaitAll(states("0")...)
	sessions := b.Operate(t, "mqtt", "sessions")
	for _, k := range kinds {
		// Mosquitto 2.0 asks for no session expiry in MQTT 5.0, so the session ends with the connection.
		if !k.clean && k.version != "mqttv50" && !strings.Contains(sessions, k.String()) {
			t.Errorf("%v has lost its session", k)
		}
	}
}
