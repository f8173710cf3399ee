package e2e_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// convertBridges converts a mosquitto.conf, and returns the definitions file and the command's output. The file is "" after a refusal.
func convertBridges(t *testing.T, conf string) (definitions, notes string) {
	t.Helper()
	definitions = filepath.Join(t.TempDir(), "users.json")
	out := brokertest.Run(t, "definitions", "mosquitto", "--config", writeTestFile(t, "mosquitto.conf", conf), definitions)
	if out.Code != 0 {
		return "", out.Stderr
	}
	return definitions, out.Stderr
}

// oddTopicLines are taken by Mosquitto 2.0.11. Each has a topic that it sends out; @ stands for the line's number.
var oddTopicLines = [][2]string{
	{`@/#`, "@/a"},
	{`@/# both "" ""`, "@/a"},
	{`@/#   BoTh   1`, "@/a"},
	{`@/# out 01 "" far/`, "@/a"},
	{`@/# out +2x`, "@/a"},
	{`@/# out 257`, "@/a"},
	{`@/# out # 1 near/ far/`, "@/a"},
	{`@/# out 1 near/ # far/`, "near/@/a"},
	{`@/# out 1 near/ far/ and more words`, "near/@/a"},
	{`@/# out near/ far/`, "far/@/a"},
	{"@/# out 1\tnear/", "@/a"},
	{`"" out 1 near/@ far/@`, "near/@"},
	{`"@"`, `"@"`},
	{"@/a\u00a0b out 0 \"\" far\u3000away/", "@/a\u00a0b"},
	{`@/#/a`, "@/b/c"},
	{"@/#\tout", "@/a"},
	{"@/" + strings.Repeat("long", 100), "@/a"},
}

func TestConvertedTopicLinesCarryWhatMosquittosDo(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	program := findMosquitto(t)
	freeAddress := func() string { return fmt.Sprint("127.0.0.1:", brokertest.FreePort(t)) }
	cloud, port := freeAddress(), brokertest.FreePort(t)
	home := fmt.Sprint("127.0.0.1:", port)
	brokertest.Start(t, t.TempDir(), "--mqtt", cloud, "--sync", "os")
	conf := fmt.Sprintf("listener %d 127.0.0.1\nuser root\nallow_anonymous true\nconnection up # a comment\naddress %s\nnotifications false\n"+
		"bridge_attempt_unsubscribe false\ntopic ready out 1\ntopic end out 1\n", port, cloud)
	numbered := func(text string, i int) string { return strings.ReplaceAll(text, "@", fmt.Sprint(i)) }
	convertible, refused := conf, 0
	for i, line := range oddTopicLines {
		topic := "topic " + numbered(line[0], i) + "\n"
		conf += topic
		if definitions, _ := convertBridges(t, convertible+topic); definitions == "" {
			refused++
		} else {
			convertible += topic
		}
	}
	carried := func(by, address string) (topics []string) {
		there, here := dialPeer(t, cloud, "", "there", nil), dialPeer(t, address, "", "here", nil)
		there.subscribe("#")
		here.publish("ready", by, true) // retained, so it arrives whenever the bridge connects
		there.awaitAll(mqttMessage{"ready", by})
		for i, line := range oddTopicLines {
			here.publish(numbered(line[1], i), by, false)
		}
		here.publish("end", by, false)
		for _, m := range there.receivedBefore("end") {
			if m.topic != "ready" {
				topics = append(topics, m.topic)
			}
		}
		slices.Sort(topics)
		return topics
	}
	stop := runMosquitto(t, program, writeTestFile(t, "mosquitto.conf", conf))
	want := carried("Mosquitto", home)
	stop(syscall.SIGKILL)

	definitions, _ := convertBridges(t, convertible)
	home = freeAddress()
	brokertest.Start(t, t.TempDir(), "--mqtt", home, "--sync", "os", "--definitions", definitions, "--mqtt-anonymous-user", "anonymous")
	if got := carried("Millrace", home); !slices.Equal(got, want) {
		t.Errorf("the bridge carries %q, and Mosquitto's %q", got, want)
	}
	if idle := len(oddTopicLines) - len(want); refused != idle {
		t.Errorf("%d lines carry nothing, and %d are refused", idle, refused)
	}
}

func TestConverterPromisesOnlyBridgesThatStart(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	noCertificate := writeTestFile(t, "ca.pem", "no certificate")
	cases := [][2]string{
		{"", "starts"},
		{"address 127.0.0.1:70000", "cannot be converted: .*uri"},
		{"address h!", "cannot be converted: .*uri"},
		{"keepalive_interval 70000", "cannot be converted: .*uri"},
		{"topic $share/g/a in\ntopic $share/g/# out", "cannot be converted: .*mqtt-topics has a topic that is shared"},
		{"topic a in\ntopic $share/g/a out\ntry_private false", "cannot be converted: .*mqtt-topics has a shared outgoing topic"},
		{"bridge_keyfile /key", "cannot be converted: .*uri"},
		{"remote_password ****\nremote_username u", "cannot be converted: .*a URI has"},
		{"remote_clientid " + strings.Repeat("c", 256), "cannot be converted: .*mqtt-client-id"},
		{"notification_topic $SYS/up", "cannot be converted: .*below .SYS, mqtt-notification-topic"},
		{"bridge_max_packet_size 4000000000", "cannot be converted: .*mqtt-max-packet-size"},
		{strings.Repeat("topic "+strings.Repeat("t", 250)+"\n", 70), "cannot be converted: .*the value"},
		{"bridge_cafile " + noCertificate, "cannot connect"},
		{"bridge_cafile " + noCertificate + ".missing", "cannot connect"},
	}
	b := brokertest.Start(t, t.TempDir(), "--sync", "os")
	for i, c := range cases {
		name := fmt.Sprintf(`"b%d"`, i)
		definitions, notes := convertBridges(t, fmt.Sprintf("connection b%d\naddress 127.0.0.1:%d\ntopic t\n%s\n", i, brokertest.FreePort(t), c[0]))
		if definitions != "" {
			b.Operate(t, "definitions", "import", definitions)
		}
		accepted := strings.Contains(b.Operate(t, "definitions", "export"), name)
		if !regexp.MustCompile(name+" "+c[1]).MatchString(notes) || accepted == strings.HasPrefix(c[1], "cannot be converted") {
			t.Errorf("%.40q: want %q, and a broker that agrees; got %s", c[0], c[1], notes)
		}
	}
}
