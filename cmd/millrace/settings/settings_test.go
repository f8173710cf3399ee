package settings_test

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/cmd/millrace/settings"
	"github.com/millrace-mq/millrace/tools/command"
)

// newFlags declares some of serve's flags: those that keys of rabbitmq.conf are translated to, one of each type, and one that has
// a key of RabbitMQ's in another spelling.
func newFlags() *pflag.FlagSet {
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	flags.SortFlags = false
	for name, standard := range map[string]string{
		"listen": "127.0.0.1:5672", "tls-listen": "", "http": "", "https": "", "tls-cert": "", "tls-key": "", "tls-ca": "", "tls-verify": "none",
		"tls-cert-name": "", "default-user": "guest", "default-pass": "", "default-vhost": "/", "memory-limit": "0.6", "disk-free-limit": "50MB",
		"definitions": "", "log-level": "info", "log-format": "text", "auth-http-user": "", "auth-http-timeout": "", "metrics": "",
		"tls-min-version": "",
	} {
		flags.String(name, standard, "")
	}
	flags.StringSlice("loopback-users", []string{"guest"}, "")
	flags.StringSlice("auth", []string{"internal"}, "")
	flags.StringSlice("auth-oauth2-keys", nil, "")
	flags.Duration("heartbeat", time.Minute, "")
	flags.Duration("consumer-timeout", 30*time.Minute, "")
	flags.Int("max-connections", 0, "")
	flags.Int("max-queues", 0, "")
	flags.Bool("repair", false, "")
	command.UseUnits(flags)
	return flags
}

type environment map[string]string

func (e environment) lookup(name string) (string, bool) {
	value, ok := e[name]
	return value, ok
}

// machine has the environment, and 4 GiB of memory.
func (e environment) machine() settings.Machine {
	return settings.Machine{Variable: e.lookup, Memory: func() uint64 { return 4 << 30 }}
}

// read returns what a file changes, as flag=value with a blank between, its notes and its faults.
func read(text string, env environment) (changed string, notes []string, err error) {
	flags := newFlags()
	given, notes, err := settings.FromFile("m.conf", []byte(text), flags, env.machine())
	if err == nil {
		err = settings.Fill(flags, given)
	}
	var all []string
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			all = append(all, f.Name+"="+f.Value.String())
		}
	})
	return strings.Join(all, " "), notes, err
}

func wantRead(t *testing.T, text, want string) {
	t.Helper()
	if got, notes, err := read(text, environment{"USER_NAME": "ann"}); err != nil || got != want || len(notes) > 0 {
		t.Errorf("%q sets %q, want %q; notes %q, error %v", text, got, want, notes, err)
	}
}

func TestAFileReadsTheSameHoweverItWasSaved(t *testing.T) {
	const text = "# für alle\nmax-queues = 7\ndefault-user = jörg  # who else\n"
	const want = "default-user=jörg max-queues=7"
	wide := func(order binary.AppendByteOrder, text string) string {
		var data []byte
		for _, unit := range utf16.Encode([]rune(text)) {
			data = order.AppendUint16(data, unit)
		}
		return string(data)
	}
	for name, saved := range map[string]string{
		"as it is":             text,
		"byte-order mark":      "\ufeff" + text,
		"UTF-16":               wide(binary.LittleEndian, "\ufeff"+text),
		"UTF-16, big-endian":   wide(binary.BigEndian, "\ufeff"+text),
		"joined, with marks":   "\ufeff" + strings.Replace(text, "\n", "\n\ufeff", 2),
		"CRLF":                 strings.ReplaceAll(text, "\n", "\r\n"),
		"CR":                   strings.ReplaceAll(text, "\n", "\r"),
		"no newline at end":    strings.TrimSuffix(text, "\n"),
		"tabs":                 strings.ReplaceAll(text, " = ", "\t=\t"),
		"no blanks":            strings.ReplaceAll(text, " = ", "="),
		"indented":             "  " + strings.ReplaceAll(text, "\n", "  \n\t"),
		"no-break spaces":      strings.ReplaceAll(text, " = ", "\u00a0=\u00a0"),
		"capitals":             strings.NewReplacer("max-queues", "Max-Queues", "default-user", "DEFAULT-USER").Replace(text),
		"RabbitMQ's spelling":  strings.NewReplacer("max-queues", "max_queues", "default-user", "default_user").Replace(text),
		"single quotes":        strings.NewReplacer("7", "'7'", "jörg", "'jörg'").Replace(text),
		"double quotes":        strings.NewReplacer("7", `"7"`, "jörg", `"jörg"`).Replace(text),
		"a comment in Latin-1": strings.Replace(text, "ü", "\xfc", 1),
	} {
		t.Run(name, func(t *testing.T) {
			got, notes, err := read(saved, nil)
			fields := strings.Fields(got)
			if err != nil || len(notes) > 0 || len(fields) != 2 || !strings.Contains(want, fields[0]) || !strings.Contains(want, fields[1]) {
				t.Errorf("%q, want %q; notes %q, error %v", got, want, notes, err)
			}
		})
	}
}

// unreadable returns ASCII text in the forms that no parser accepts.
func unreadable(text string) map[string]string {
	pad := func(zeros string) string { return strings.Join(strings.Split(text, ""), zeros) + zeros }
	return map[string]string{
		"UTF-16LE without a mark": pad("\x00"),
		"UTF-16BE without a mark": "\x00" + strings.TrimSuffix(pad("\x00"), "\x00"),
		"UTF-32":                  "\xff\xfe\x00\x00" + pad("\x00\x00\x00"),
		"Ctrl-Z":                  text + "\x1a",
	}
}

func TestAFileInAnotherEncodingIsRefused(t *testing.T) {
	for name, saved := range unreadable("# ours\nconnection_max = 7\n") {
		if got, _, err := read(saved, nil); err == nil || !strings.Contains(err.Error(), "save the file as UTF-8") {
			t.Errorf("%s: got %q and error %v", name, got, err)
		}
	}
}

func TestAPasswordFileIsReadExactlyOrRefused(t *testing.T) {
	passwordOf := func(saved string) ([]settings.Setting, error) {
		on := environment{"MILLRACE_DEFAULT_PASS_FILE": "password"}.machine()
		on.Read = func(string) ([]byte, error) { return []byte(saved), nil }
		return settings.FromSecretFiles(on)
	}
	for saved, want := range map[string]string{"\xfcb\n": "\xfcb", "\ufeff\xfcb": "\xfcb", "\xff\xfe\xfc\x00b\x00\r\x00\n\x00": "üb"} {
		if got, err := passwordOf(saved); err != nil || len(got) != 1 || got[0].Value != want {
			t.Errorf("%q: got %v and error %v", saved, got, err)
		}
	}
	refused := unreadable("secret")
	refused["half a character"], refused["two marks"] = "\xff\xfea\x00b", "\ufeff\ufeffsecret"
	for name, saved := range refused {
		if got, err := passwordOf(saved); err == nil || !strings.Contains(err.Error(), "save it as UTF-8") {
			t.Errorf("%s: got %v and error %v", name, got, err)
		}
	}
}

func TestValuesKeepWhatQuotesHold(t *testing.T) {
	for text, want := range map[string]string{
		`'a # b'`:                   "a # b",
		`"a#b"  # who`:              "a#b",
		`'it's'`:                    "it's",
		`it's`:                      "it's",
		`'$(USER_NAME)'`:            "$(USER_NAME)",
		`$(USER_NAME)-1`:            "ann-1",
		`"$(USER_NAME) # 1"`:        "ann # 1",
		`a=b`:                       "a=b",
		`$HOME`:                     "$HOME",
		`" a "`:                     " a ",
		`'a' # it's a comment`:      "a",
		`a b	# a tab and a comment`: "a b",
	} {
		wantRead(t, "default-user = "+text, "default-user="+want)
	}
}

func TestKeysOfRabbitMQAreTranslated(t *testing.T) {
	for text, want := range map[string]string{
		"listeners.tcp.default = 5672":                                                     "listen=:5672",
		"listeners.tcp.1 = 127.0.0.1:5673":                                                 "listen=127.0.0.1:5673",
		"listeners.tcp.local = ::1:5672":                                                   "listen=[::1]:5672",
		"listeners.tcp.b = 127.0.0.1:5672\nlisteners.tcp.a = ::1:5672":                     "listen=127.0.0.1:5672,[::1]:5672",
		"listeners.ssl.default = 5671":                                                     "tls-listen=:5671",
		"ssl_options.certfile = /c.pem":                                                    "tls-cert=/c.pem",
		"ssl_options.cacertfile = /ca.pem":                                                 "tls-ca=/ca.pem",
		"ssl_options.verify = verify_peer":                                                 "tls-verify=peer",
		"ssl_options.fail_if_no_peer_cert = true":                                          "tls-verify=none",
		"default_pass = 'se#cret'":                                                         "default-pass=se#cret",
		"default_vhost = /shop":                                                            "default-vhost=/shop",
		"loopback_users = none":                                                            "loopback-users=[none]",
		"loopback_users.guest = false":                                                     "loopback-users=[none]",
		"loopback_users.Ann = true":                                                        "loopback-users=[Ann]",
		"heartbeat = 30":                                                                   "heartbeat=30s",
		"heartbeat = 2m":                                                                   "heartbeat=2m",
		"consumer_timeout = 3600000":                                                       "consumer-timeout=1h",
		"connection_max = infinity":                                                        "max-connections=0",
		"cluster_queue_limit = 10":                                                         "max-queues=10",
		"vm_memory_high_watermark.relative = 0.4":                                          "memory-limit=0.4",
		"vm_memory_high_watermark.absolute = 2GB":                                          "memory-limit=2000000000B",
		"disk_free_limit.absolute = 1GB":                                                   "disk-free-limit=1000000000B",
		"disk_free_limit.relative = 1.5\ndisk_free_limit.absolute = 1GB":                   "disk-free-limit=1000000000B",
		"disk_free_limit.relative = 1.5":                                                   "disk-free-limit=6442450944B",
		"load_definitions = /d.json":                                                       "definitions=/d.json",
		"management.tcp.port = 15673":                                                      "http=:15673",
		"management.tcp.ip = 10.0.0.1":                                                     "http=10.0.0.1:15672",
		"management.ssl.port = 15671":                                                      "https=:15671",
		"management.ssl.certfile = a\nssl_options.certfile = a":                            "tls-cert=a",
		"prometheus.tcp.ip = 127.0.0.1":                                                    "metrics=127.0.0.1:15692",
		"log.console.level = warning":                                                      "log-level=warn",
		"log.file.formatter = json":                                                        "log-format=json",
		"auth_http.user_path = http://127.0.0.1/user":                                      "auth-http-user=http://127.0.0.1/user",
		"auth_http.timeout = 3s":                                                           "auth-http-timeout=3s",
		"auth_backends.10 = internal\nauth_backends.2 = rabbit_auth_backend_http":          "auth=[http,internal]",
		"auth_backends.1.authn = oauth2\nauth_backends.1.authz = internal":                 "auth=[oauth2:internal]",
		"auth_oauth2.signing_keys.b = /b.pem\nauth_oauth2.signing_keys.a = /a.pem":         "auth-oauth2-keys=[/a.pem,/b.pem]",
		"management.tcp.port = 1\nmanagement.tcp.ip = ::1":                                 "http=[::1]:1",
		"log.file.level = debug\nlog.console.level = error":                                "log-level=error",
		"loopback_users.guest = true\nloopback_users.ann\\.b = true":                       "loopback-users=[guest,ann.b]",
		"ssl_options.fail_if_no_peer_cert = true\nssl_options.verify = verify_peer":        "tls-verify=require",
		"vm_memory_high_watermark.absolute = 2GB\nvm_memory_high_watermark.relative = 0.4": "memory-limit=2000000000B",
	} {
		wantRead(t, text, want)
	}
}

// A fault says where it is, and what would be right. All of a file are told.
func TestFaultsAreNamedTogether(t *testing.T) {
	for text, want := range map[string][]string{
		"max-queues = many\n\nheartbeat = soon\nrepair = perhaps": {
			`m.conf:1: max-queues: "many" is not a whole number`, `m.conf:3: heartbeat: "soon" is not a duration such as 90s`,
			`m.conf:4: repair: "perhaps" is not true or false`,
		},
		"[listeners]\ndefault-user = a#b":       {"m.conf:1: expected 'key = value'", "m.conf:2: default-user: has # in its value"},
		"default-user = 'ann":                   {"m.conf:1: default-user: has no closing quote"},
		"default-user = $(NOBODY)":              {"m.conf:1: default-user: environment variable NOBODY is not set"},
		"default-user = J\xf6rg":                {"m.conf:1: not UTF-8"},
		"default-user = a\x00b":                 {"m.conf:1: contains control characters"},
		"listeners.tcp.1 = here":                {`m.conf:1: listeners.tcp.1: "here" is not a port or address:port`},
		"auth_backends.1 = radius":              {`"radius" is not internal`},
		"default_pass = encrypted:kDnCy":        {"m.conf:1: default_pass: encrypted values are not supported"},
		"ssl_options.verify = yes":              {`"yes" is not verify_peer or verify_none`},
		"log.console.level = loud":              {`"loud" is not alert, critical, debug, emergency, error, info, none, notice, warning`},
		"vm_memory_high_watermark.relative = 0": {"a watermark of 0"},
		"[\n  {rabbit, [{heartbeat, 30}]}\n].":  {"m.conf: the Erlang format of rabbitmq.config is not supported"},
		strings.Repeat("x\n", 1000):             {"m.conf:10: ", "and 990 more"},
		strings.Repeat("x=1\n", 3000):           {"m.conf: too many settings"},
		strings.Repeat("x", 300) + "=1":         {"m.conf:1: expected"},
		strings.Repeat("#", settings.MaxFile+1): {"m.conf: too large"},
	} {
		_, _, err := read(text, nil)
		for _, words := range want {
			if !strings.Contains(fmt.Sprint(err), words) {
				t.Errorf("%.80q: %v, want %q", text, err, words)
			}
		}
	}
}

// A file of RabbitMQ's starts the broker if its other keys are harmless. Nobody has to wonder what became of it.
func TestWhatIsPassedOverIsTold(t *testing.T) {
	for text, want := range map[string]string{
		"\nraft.data_dir = ^[a#b]$": "m.conf:2: raft.data_dir is ignored: it tunes RabbitMQ's internals",
		"net_ticktime = 1\nhipe_compile = 1\ndelegate_count = 2\nnode_tags.a = b\nlog.dir = 1": "m.conf:1: net_ticktime is ignored: it applies to RabbitMQ clusters only; " +
			"also ignored: delegate_count (line 3), node_tags.a (line 4)",
		"default_pass = se#cret":             "m.conf:1: default_pass ends at the #",
		"max-queues = 1\nmax-queues = 2":     "m.conf:2: max-queues replaces line 1",
		"default_user = a\ndefault-user = b": "m.conf:2: default-user replaces line 1",
	} {
		_, notes, err := read(text, nil)
		if err != nil || len(notes) == 0 || !strings.Contains(notes[0], want) {
			t.Errorf("%q: notes %q, want %q; error %v", text, notes, want, err)
		}
	}
}

// Many files say what is the case anyway.
func TestUsualSettingsOfRabbitMQNeedNoWarning(t *testing.T) {
	wantRead(t, "default_permissions.read = .*\ndefault_user_tags.administrator = true\nlog.console = true\nssl_options.versions.1 = tlsv1.2", "")
}

func TestTheCommandLineCountsMoreThanTheEnvironmentAndThatMoreThanTheFile(t *testing.T) {
	file := "default-user = file\ndefault-vhost = file\nmax-queues = 1\nloopback-users = file,other\ndefault-pass = file"
	env := environment{
		"MILLRACE_DEFAULT_USER": "env", "RABBITMQ_DEFAULT_USER": "rabbit", "RABBITMQ_DEFAULT_VHOST": "rabbit", "MILLRACE_MAX_QUEUES": "2",
		"MILLRACE_REPAIR": "yes", "MILLRACE_HTTP": "", "MILLRACE_LOOPBACK_USERS": "env",
	}
	typed, flags := newFlags(), newFlags()
	if err := typed.Parse([]string{"--max-queues", "3", "--loopback-users", "ann", "--loopback-users", "bob, carl", "--default-pass="}); err != nil {
		t.Fatal(err)
	}
	given, _, err := settings.FromFile("m.conf", []byte(file), flags, env.machine())
	if err != nil {
		t.Fatal(err)
	}
	given = append(given, settings.FromEnvironment(flags, env.lookup)...)
	given = append(given, settings.FromCommandLine(typed)...)
	if err := settings.Fill(flags, given); err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for name, from := range settings.Places(given) {
		got[name] = flags.Lookup(name).Value.String() + " by " + from.String()
	}
	want := map[string]string{
		"default-user": "env by MILLRACE_DEFAULT_USER", "default-vhost": "rabbit by RABBITMQ_DEFAULT_VHOST", "repair": "true by MILLRACE_REPAIR",
		"max-queues": "3 by --max-queues", "loopback-users": `[ann,bob," carl"] by --loopback-users`, "default-pass": "file by m.conf:5",
	}
	if !maps.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}

func TestRabbitMQsImageVariablesAreRefused(t *testing.T) {
	notes, err := settings.CheckVariables(newFlags(), []string{
		"MILLRACE_MAX_QUEUES=1", "HOME=/", "MILLRACE_MAX_QUEUS=", "RABBITMQ_SSL_VERIFY=false", "RABBITMQ_SSL_ENABLED=true", "RABBITMQ_SSL_PORT=5671",
		"RABBITMQ_SSL_SERVICE_HOST=10.0.0.1",
	})
	if notes != nil || err != nil {
		t.Errorf("harmless variables: %q, %v", notes, err)
	}
	for _, variable := range []string{"RABBITMQ_SSL_VERIFY=verify_peer", "RABBITMQ_MANAGEMENT_SSL_CERTFILE=/c.pem", "RABBITMQ_SSL_CA_FILE=/ca.pem"} {
		if _, err := settings.CheckVariables(newFlags(), []string{variable}); !strings.Contains(fmt.Sprint(err), "does not read this variable") {
			t.Errorf("%s: error %v", variable, err)
		}
	}
}

func TestBitnamisVirtualHostDoesNotCountBesideTheOfficialVariables(t *testing.T) {
	for user, want := range map[string]string{"RABBITMQ_USERNAME": "RABBITMQ_VHOST", "RABBITMQ_DEFAULT_USER": "default"} {
		given := settings.FromEnvironment(newFlags(), environment{user: "ann", "RABBITMQ_VHOST": "%2F"}.lookup)
		if got := settings.Places(given)["default-vhost"].String(); got != want {
			t.Errorf("with %s, the virtual host comes from %s, want %s", user, got, want)
		}
	}
}

// fill returns flags with the settings of a file, and where they come from.
func fill(t testing.TB, text string) (*pflag.FlagSet, map[string]settings.Place) {
	t.Helper()
	flags := newFlags()
	given, _, err := settings.FromFile("m.conf", []byte(text), flags, environment{}.machine())
	if err == nil {
		err = settings.Fill(flags, given)
	}
	if err != nil {
		t.Fatal(err)
	}
	return flags, settings.Places(given)
}

func TestPasswordsAreNeverPrinted(t *testing.T) {
	flags, places := fill(t, "default-pass = hidden\nauth_http.user_path = http://ann:hidden@127.0.0.1/user\nmax-queues = 3\n"+
		"auth-oauth2-keys = '/a.pem,https://ann:hidden@127.0.0.1/keys'")
	for name, show := range map[string]func(*bytes.Buffer) error{
		"text": func(out *bytes.Buffer) error { return settings.Print(out, flags, places) },
		"JSON": func(out *bytes.Buffer) error { return settings.PrintJSON(out, flags, places) },
	} {
		var out bytes.Buffer
		if err := show(&out); err != nil {
			t.Fatal(err)
		}
		if text := out.String(); strings.Contains(text, "hidden") || !strings.Contains(text, "m.conf") || !strings.Contains(text, "default-pass") {
			t.Errorf("%s:\n%s", name, text)
		}
	}
}

func TestJSONTellsWhereASettingComesFrom(t *testing.T) {
	flags, places := fill(t, "heartbeat = 5\ncluster_queue_limit = 3\n")
	var out bytes.Buffer
	if err := settings.PrintJSON(&out, flags, places); err != nil {
		t.Fatal(err)
	}
	found := map[string]string{}
	for decoder := json.NewDecoder(&out); decoder.More(); {
		var one struct {
			Kind, Name, Value, Source, File, Key string
			Line                                 int
		}
		if err := decoder.Decode(&one); err != nil {
			t.Fatal(err)
		}
		found[one.Name] = fmt.Sprint(one.Kind, " ", one.Value, " ", one.Source, " ", one.File, one.Line, one.Key)
	}
	for name, want := range map[string]string{
		"heartbeat": "setting 5s file m.conf1", "max-queues": "setting 3 file m.conf2cluster_queue_limit", "listen": "setting 127.0.0.1:5672 default 0",
	} {
		if found[name] != want {
			t.Errorf("%s: %q, want %q", name, found[name], want)
		}
	}
}

// What is printed of a configuration is one that says the same.
func FuzzPrintedConfigurationReadsTheSame(f *testing.F) {
	for _, seed := range []string{
		"listeners.tcp.default = 5672\n", "default-user = 'a # b'\n", "default-user = \"it's # \"\n", "default-vhost = '$(X)'", "loopback-users = \"a,\"\"b\"",
		"\xff\xfed\x00=\x00", "repair = on\r\nheartbeat=1s", "default_vhost = \u00a0 /", "loopback_users.a\\.b = true", "definitions = '", "=", "default_pass = '''\na\nb'''", "a.b = $(a.b)", "include x", "[{rabbit, []}].",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		flags := newFlags()
		given, _, err := settings.FromFile("m.conf", text, flags, environment{}.machine())
		if err != nil || settings.Fill(flags, given) != nil {
			return
		}
		var printed bytes.Buffer
		if err := settings.Print(&printed, flags, settings.Places(given)); err != nil {
			t.Fatal(err)
		}
		again, _ := fill(t, printed.String())
		flags.VisitAll(func(f *pflag.Flag) {
			got, want := again.Lookup(f.Name).Value.String(), f.Value.String()
			hidden := f.Name == "default-pass" || strings.Contains(want, "@") || strings.Contains(printed.String(), "#"+f.Name+" = \"")
			if got != want && !hidden {
				t.Errorf("%s: %q became %q in\n%s", f.Name, want, got, printed.String())
			}
		})
	})
}
