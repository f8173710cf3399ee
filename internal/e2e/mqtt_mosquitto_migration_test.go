package e2e_test

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/acltest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	converter "github.com/millrace-mq/millrace/tools/operate/mosquitto"
)

// mosquittoGuide runs the commands of docs/migrating-from-mosquitto.md, with the test's addresses and folders in them.
type mosquittoGuide struct {
	t      *testing.T
	blocks []string // of indented lines
	dir    string
}

func readMosquittoGuide(t *testing.T, dir string, places *strings.Replacer) *mosquittoGuide {
	page, err := os.ReadFile("../../docs/migrating-from-mosquitto.md")
	check(t, err)
	g := &mosquittoGuide{t: t, dir: dir}
	for block := range strings.SplitSeq(places.Replace(string(page)), "\n\n") {
		if strings.HasPrefix(block, "    ") {
			g.blocks = append(g.blocks, strings.TrimSpace(strings.ReplaceAll(block, "\n    ", "\n")))
		}
	}
	return g
}

// next returns the page's next block, which must contain words.
func (g *mosquittoGuide) next(words string) string {
	g.t.Helper()
	if len(g.blocks) == 0 || !strings.Contains(g.blocks[0], words) {
		g.t.Fatalf("the next step is not %q: %q", words, g.blocks)
	}
	block := g.blocks[0]
	g.blocks = g.blocks[1:]
	return block
}

// shell runs commands, and returns their output.
func (g *mosquittoGuide) shell(commands string) string {
	g.t.Helper()
	cmd := exec.Command("sh", "-ec", fmt.Sprintf("millrace() { %q \"$@\"; }\n%s", brokertest.Binary(g.t), commands))
	cmd.Dir, cmd.Stdin = g.dir, strings.NewReader(peerPassword+"\n")
	cmd.Env = append(os.Environ(), "MILLRACE_DATA=data", "XDG_CONFIG_HOME="+g.dir, "GORACE=atexit_sleep_ms=0")
	out, err := cmd.CombinedOutput()
	if err != nil {
		g.t.Fatalf("%s: %v\n%s", commands, err, out)
	}
	return string(out)
}

// serve starts the broker with the page's next command.
func (g *mosquittoGuide) serve(more ...string) *brokertest.Broker {
	g.t.Helper()
	flags := strings.Fields(strings.TrimPrefix(g.next("millrace serve"), "millrace serve"))
	for i, word := range flags {
		if !strings.HasPrefix(word, "--") {
			flags[i] = filepath.Join(g.dir, word)
		}
	}
	return brokertest.Start(g.t, filepath.Join(g.dir, "data"), append(flags, more...)...)
}

func TestMigratingFromMosquitto(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	program, dir, authority := findMosquitto(t), t.TempDir(), brokertest.NewAuthority(t)
	if _, err := exec.LookPath("mosquitto_sub"); err != nil {
		t.Skip("not checked: mosquitto_sub is not installed")
	}
	oldPort, newPort := brokertest.FreePort(t), brokertest.FreePort(t)
	old, address, secure := fmt.Sprint("127.0.0.1:", oldPort), fmt.Sprint("127.0.0.1:", newPort), fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	g := readMosquittoGuide(t, dir, strings.NewReplacer("/etc/mosquitto", dir, "millrace-host:1883", address,
		"-h millrace-host", fmt.Sprint("-h 127.0.0.1 -p ", newPort), "PASSWORD", peerPassword))
	write := func(name, text string) {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	g.shell("mkdir conf.d")
	cert, key := authority.ServerFiles(t)
	write("mosquitto.conf", fmt.Sprintf("user root\npersistence true\npersistence_location %[1]s/\ninclude_dir %[1]s/conf.d\n", dir))
	write("conf.d/local.conf", fmt.Sprintf("set_tcp_nodelay true\nallow_anonymous true\npassword_file %[1]s/passwd\nacl_file %[1]s/acl\nlistener %[2]d 127.0.0.1\n"+
		"listener %[3]d 127.0.0.1\ncertfile %[4]s\nkeyfile %[5]s\ncafile %[6]s\nrequire_certificate true\nuse_identity_as_username true\n",
		dir, oldPort, brokertest.FreePort(t), cert, key, authority.Write(t, "ca.pem", "CERTIFICATE", authority.Certificate.Raw)))
	write("passwd", passwordFile("service", "meter"))
	write("acl", "topic read public/#\npattern write up/%u\nuser service\ntopic #\nuser meter\ntopic read meters/#\nuser gate\n")
	conf := filepath.Join(dir, "mosquitto.conf")
	stop := runMosquitto(t, program, conf)
	there := dialPeer(t, old, "service", "there", nil)
	var retained []mqttMessage
	for i := range 1200 { // more than Mosquitto queues by default
		retained = append(retained, mqttMessage{fmt.Sprint("state/", i), "on"})
		there.publish(retained[i].topic, "on", true)
	}

	g.shell(g.next("definitions mosquitto"))
	ports := []string{"--mqtt", address, "--mqtt-tls", secure, "--sync", "os"} // both brokers are on this machine
	b := g.serve(ports...)
	g.shell(g.next("user add admin"))
	g.shell(g.next("user add bridge"))
	here := dialPeer(t, address, "service", "here", nil)
	here.subscribe("#")
	write("conf.d/millrace.conf", g.next("connection millrace")+"\n")
	g.next("systemctl restart mosquitto")
	stop(syscall.SIGTERM)
	stop = runMosquitto(t, program, conf)
	here.awaitAll(retained...)
	if out := g.shell(g.next("mqtt retained")); strings.Count(out, `"topic":"state/`) != len(retained) {
		t.Errorf("retained messages: %.500s", out)
	}

	// Clients of both brokers hear each other, and keep their permissions.
	there = dialPeer(t, old, "service", "there", nil)
	there.subscribe("up/#")
	anonymous := dialPeer(t, address, "", "display", nil)
	if !anonymous.subscribe("public/#") || anonymous.subscribe("$share/g/meters/#") || anonymous.publish("up/anonymous", "x", false) {
		t.Error("an anonymous client does not have the ACL's permissions")
	}
	conn, err := tls.Dial("tcp", secure, authority.ClientConfig(t, &pkix.Name{CommonName: "gate"}))
	check(t, err)
	gate := newPeer(t, mqtttest.NewClient(t, conn, mqtt.V5, brokertest.Timeout))
	gate.Connect("gate")
	if gate.publish("up/meter", "x", false) || !gate.publish("up/gate", "open", false) {
		t.Error("a client with a certificate does not have the ACL's permissions")
	}
	there.awaitAll(mqttMessage{"up/gate", "open"})

	// The session collects messages before its device arrives.
	subscribe := g.next("mosquitto_sub")
	g.shell(subscribe)
	there.publish("meters/7/set", "queued", false)
	there.publish("public/news", "hello", false)
	anonymous.awaitAll(mqttMessage{"public/news", "hello"})

	g.next("systemctl disable --now mosquitto")
	stop(syscall.SIGTERM)
	g.shell(g.next("delete-session"))
	g.shell("millrace user delete service")
	b.Stop()
	b = g.serve(ports...)
	if len(g.blocks) > 0 {
		t.Errorf("steps that were not played: %q", g.blocks)
	}
	if sessions := b.Operate(t, "mqtt", "sessions"); strings.Contains(sessions, "bridge") || !strings.Contains(sessions, "meter-7") {
		t.Errorf("sessions:\n%s", sessions)
	}
	if users := b.Operate(t, "user", "ls"); strings.Contains(users, "service") || strings.Contains(users, "guest") {
		t.Errorf("users:\n%s", users)
	}
	resume, _, _ := strings.Cut(subscribe, " -t ")
	if out := g.shell(resume + " -t meters/other -C 1 -W 120"); out != "queued\n" {
		t.Errorf("the device got %q", out)
	}
}

// randomMosquittoFiles returns a password file, an ACL and a mosquitto.conf. Some lines are wrong, or at the limits of what is right.
func randomMosquittoFiles(seed uint64, cert, key string) (passwords, acl, conf string) {
	r, c := rand.New(rand.NewPCG(seed, 1)), acltest.New(seed)
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }
	damage := func(text string) string {
		if r.IntN(12) > 0 {
			return text
		}
		at := r.IntN(len(text))
		return text[:at] + pick("", "$", " ", ":", "%", "#", "'", "\"", "\\", "$(HOME)", "\xff", "\u00e4", "99999") + text[at+1:]
	}
	for _, user := range append(slices.Clone(c.Users[1:]), pick("guest", "anonymous", "\ufeffann", strings.Repeat("u", 70_000))) {
		passwords += damage(" "+user+":"+pick(peerHash, strings.Replace(peerHash, "$7$101$", "$6$", 1), strings.Replace(peerHash, "101", "100000", 1))) + "\n"
	}
	acl = damage(c.ACL) + pick("", "user guest\ntopic a\n", "user long\ntopic "+strings.Repeat("a/", 40_000)+"b\n")
	number := func() string {
		return pick("-1", "0", "1", "100", "65535", "65536", "268435456", "9223372036854775807")
	}
	for port := range r.IntN(3) {
		conf += damage(fmt.Sprint("listener ", 1883+port, pick("", " localhost", " ::1", " fe80::1%eth0"))) + "\n" + pick("", "protocol websockets\n")
		if r.IntN(2) == 0 {
			conf += fmt.Sprintf("certfile %[1]s\nkeyfile %[2]s\ncafile %[1]s\n", cert, key) + pick("", "require_certificate true\n") +
				pick("", "use_identity_as_username true\n", "use_subject_as_username true\n")
		}
	}
	for _, key := range strings.Fields("max_inflight_messages max_keepalive max_topic_alias sys_interval message_size_limit max_packet_size") {
		conf += pick("", key+" "+number()+"\n")
	}
	conf += pick("", "allow_anonymous true\n", "allow_anonymous false\n") + pick("", damage("persistent_client_expiration "+pick("1h", "14d", "99y", "4000000000y"))+"\n")
	return passwords, acl, conf
}

func TestWhateverTheMosquittoConverterWritesLoads(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), "--sync", "os")
	cert, key := brokertest.NewAuthority(t).ServerFiles(t)
	rounds, converted := testsize.Pick[uint64](20, 30, 2000), uint64(0)
	for seed := range rounds {
		passwords, acl, conf := randomMosquittoFiles(seed, cert, key)
		source := converter.Source{Passwords: []byte(passwords), ACL: []byte(acl), VHost: []string{"/", "a #b", "$(HOME)", "\""}[seed%4]}
		var result converter.Result
		var err error
		if seed%3 > 0 {
			source.Config, err = converter.ReadConfig(writeTestFile(t, "mosquitto.conf", conf))
		}
		if err == nil {
			result, err = converter.Migrate(source)
		}
		if err != nil {
			continue
		}
		converted++
		commands := [][]string{{"definitions", "import", "--yes", "--data", b.Dir, writeTestFile(t, "users.json", string(result.Definitions))}}
		if result.Settings != nil {
			commands = append(commands, []string{"serve", "--print-config", "--config", writeTestFile(t, "millrace.conf", string(result.Settings))})
		}
		for _, args := range commands {
			if out := brokertest.Run(t, args...); out.Code != 0 || strings.Contains(out.Stderr, "ignored") {
				t.Fatalf("seed %d: %s: %.2000s\n%s", seed, args[0], out.Stderr, result.Settings)
			}
		}
	}
	if converted < rounds/3 {
		t.Errorf("only %d of %d cases were converted", converted, rounds)
	}
}
