package e2e_test

import (
	"bytes"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// convertedFlags returns the flags that start a broker in place of a Mosquitto with these lines, and its address.
func convertedFlags(t *testing.T, lines string) (flags []string, address string) {
	port, settings, users := brokertest.FreePort(t), filepath.Join(t.TempDir(), "millrace.conf"), filepath.Join(t.TempDir(), "users.json")
	conf := writeTestFile(t, "mosquitto.conf", fmt.Sprintf("listener %d 127.0.0.1\nallow_anonymous true\n%s", port, lines))
	if out := brokertest.Run(t, "definitions", "mosquitto", "--config", conf, "--settings", settings, users); out.Code != 0 {
		t.Fatal(out.Stderr)
	}
	address = fmt.Sprint("127.0.0.1:", port)
	return []string{"--config", settings, "--definitions", users, "--mqtt", address}, address
}

// resumePeer connects with a persistent session, and subscribes.
func resumePeer(t *testing.T, address, id string, filters ...mqtt.Filter) *mqttPeer {
	p := newPeer(t, mqtttest.DialClient(t, address, mqtt.V5, brokertest.Timeout))
	p.Connect(id, mqtttest.Stored)
	p.Subscribe(filters...)
	return p
}

func TestConvertedBrokerTreatsDevicesAsMosquittoDoes(t *testing.T) {
	t.Parallel()
	flags, address := convertedFlags(t, "")
	brokertest.Start(t, t.TempDir(), flags...)
	hub := dialPeer(t, address, "placeholder", "hub", nil)
	if hub == nil || !hub.subscribe("$SYS/broker/version") {
		t.Fatal("an unknown user cannot log in and read $SYS")
	}
	hub.receivedBefore("$SYS/broker/version")
	filters := []mqtt.Filter{mqtttest.Filter("door", 0), mqtttest.Filter("lamp", 1)}
	resumePeer(t, address, "garage", filters...).Disconnect()
	hub.Send(hub.PublishPacket(mqtt.Publish{Topic: []byte("lamp"), Payload: []byte("stale")}))
	hub.publish("door", "stale", false)
	hub.publish("lamp", "kept", false)
	garage := resumePeer(t, address, "garage", filters...)
	hub.publish("door", "fresh", false)
	if got := garage.receivedBefore("door"); !slices.Equal(got, []mqttMessage{{"lamp", "kept"}}) {
		t.Errorf("got %q", got)
	}
}

func TestSmallDeviceGetsSmallTLSRecords(t *testing.T) {
	t.Parallel()
	needsProgram(t, "openssl")
	plain, secure := brokertest.FreeAddress(t, "127.0.0.1"), brokertest.FreeAddress(t, "127.0.0.1")
	certificate, key := brokertest.NewAuthority(t).ServerFiles(t)
	brokertest.Start(t, t.TempDir(), "--mqtt", plain, "--mqtt-tls", secure, "--tls-cert", certificate, "--tls-key", key)
	dialPeer(t, plain, "", "hub", nil).publish("state", strings.Repeat("x", 5000)+"the end", true)
	device := exec.Command("openssl", "s_client", "-connect", secure, "-tls1_2", "-maxfraglen", "512", "-msg", "-ign_eof")
	subscribe := &mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{mqtttest.Filter("state", 0)}}
	device.Stdin = bytes.NewReader(mqtt.AppendSubscribe(mqtttest.ConnectPacket(mqtt.V311, "plug"), mqtt.V311, mqtt.SUBSCRIBE, subscribe))
	p := brokertest.StartProcess(t, device)
	brokertest.Eventually(t, "the message", func() bool { return strings.Contains(p.Output.String(), "the end") })
	const largest = "17 03 03 02 18" // 512 bytes, and 24 of the cipher
	if headers := regexp.MustCompile(`17 03 03 .. ..`).FindAllString(p.Output.String(), -1); len(headers) < 10 || slices.Max(headers) > largest {
		t.Errorf("the records have the headers %q", headers)
	}
}

// A soak run takes an hour, needs root, and also counts the writes to the device.
func TestHomeWithAHundredDevicesFitsIn64MiB(t *testing.T) {
	t.Parallel()
	const perSecond = 5
	seconds := testsize.Pick(2, 4, 3600)
	flags, address := convertedFlags(t, "")
	dir, written := t.TempDir(), func() int64 { return 0 }
	if seconds == 3600 {
		card := smalldisk.New(t, smalldisk.Ext4.Sized(4096))
		dir, written = filepath.Join(card.Folder, "data"), card.Written
	}
	b := brokertest.StartConfined(t, 64<<20, dir, flags...)
	hub, devices := resumePeer(t, address, "hub", mqtttest.Filter("state/#", 0)), make([]*mqttPeer, 100)
	for i := range devices {
		devices[i] = resumePeer(t, address, fmt.Sprint("device", i), mqtttest.Filter(fmt.Sprint("command/", i), 1))
	}
	before, start := written(), time.Now()
	for n := range seconds * perSecond {
		time.Sleep(time.Until(start.Add(time.Duration(n) * time.Second / perSecond))) // pause: the sensors' rate
		device, m := devices[n%len(devices)], mqttMessage{fmt.Sprint("state/", n%len(devices)), fmt.Sprintf("%100d", n)}
		device.Send(device.PublishPacket(mqtt.Publish{Retain: true, Topic: []byte(m.topic), Payload: []byte(m.payload)}))
		hub.awaitAll(m)
	}
	perDay := (written() - before) * 86400 / int64(seconds) / 1e6
	t.Logf("%v; %d MB written per day", residentOf(t, b.PID()), perDay)
	if perDay > 500 {
		t.Error("the broker wears out the card")
	}
	if strings.Contains(b.Stderr.String(), "alarm") {
		t.Error("the broker has raised an alarm")
	}
}
