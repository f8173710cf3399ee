package e2e_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// slapdConfig lets an empty password bind anonymously, as Active Directory does.
const slapdConfig = `include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
modulepath /usr/lib/ldap
moduleload back_mdb
allow bind_anon_dn
TLSCertificateFile %s
TLSCertificateKeyFile %s
database mdb
suffix o=shop
directory %s
`

// startSlapd starts Debian's LDAP server. Its users have the password "ldap-secret".
func startSlapd(t *testing.T, authority *brokertest.Authority) (plain, secure string) {
	const slapd = "/usr/sbin/slapd"
	if _, err := os.Stat(slapd); err != nil {
		t.Skip("slapd is not installed")
	}
	dir := t.TempDir()
	config, entries := filepath.Join(dir, "slapd.conf"), []string{"dn: o=shop\nobjectClass: organization\n", "dn: ou=guests,o=shop\nobjectClass: organizationalUnit\n"}
	certificate, key := authority.ServerFiles(t)
	check(t, os.WriteFile(config, fmt.Appendf(nil, slapdConfig, certificate, key, dir), 0o600))
	for _, name := range []string{"worker", "stranger", `a\,b (c)`, "visitor,ou=guests"} {
		entries = append(entries, "dn: uid="+name+",o=shop\nobjectClass: account\nobjectClass: simpleSecurityObject\nuserPassword: ldap-secret\n")
	}
	add := exec.Command(slapd, "-T", "add", "-f", config)
	add.Stdin = strings.NewReader(strings.Join(entries, "\n"))
	if out, err := add.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	plain, secure = brokertest.FreeAddress(t, "127.0.0.1"), brokertest.FreeAddress(t, "127.0.0.1")
	p := brokertest.StartProcess(t, exec.Command(slapd, "-d", "0", "-f", config, "-h", "ldap://"+plain+" ldaps://"+secure))
	check(t, p.AwaitPort(t.Context(), secure))
	return "ldap://" + plain, "ldaps://" + secure
}

// startWithLDAP starts a broker whose users have permissions, but no passwords.
func startWithLDAP(t *testing.T, flags string, users ...string) *brokertest.Broker {
	b := brokertest.Start(t, t.TempDir(), strings.Fields("--auth internal,ldap:internal --login-wait 0 "+flags)...)
	for _, name := range users {
		b.Operate(t, "user", "add", name, "--no-password")
		b.Operate(t, "permission", "set", name)
	}
	return b
}

func TestLDAPChecksPasswords(t *testing.T) {
	t.Parallel()
	authority := brokertest.NewAuthority(t)
	plain, secure := startSlapd(t, authority)
	ca := authority.Write(t, "ca.pem", "CERTIFICATE", authority.Certificate.Raw)
	const pattern = " --auth-ldap-user-pattern uid=${username},o=shop"
	for name, flags := range map[string]string{
		"bind":          plain + pattern,
		"second server": "ldap://" + brokertest.FreeAddress(t, "127.0.0.1") + "," + secure + pattern,
		"search":        plain + " --auth-ldap-starttls --auth-ldap-search-base o=shop --auth-ldap-search-user uid=stranger,o=shop --auth-ldap-search-pass ldap-secret",
	} {
		t.Run(name, func(t *testing.T) {
			b := startWithLDAP(t, "--auth-ldap-ca "+ca+" --auth-ldap "+flags, "worker", "a,b (c)", "work*", "visitor,ou=guests")
			b.As("worker", "ldap-secret", "/").Connect(t).Queue("q", brokertest.QueueSpec{})
			b.As("a,b (c)", "ldap-secret", "/").Connect(t)
			for _, login := range []string{"worker:wrong", "worker:", "stranger:ldap-secret", "work*:ldap-secret", "visitor,ou=guests:ldap-secret"} {
				user, password, _ := strings.Cut(login, ":")
				b.As(user, password, "/").WantNoLogin(t)
			}
		})
	}
	t.Run("unknown certificate", func(t *testing.T) {
		startWithLDAP(t, "--auth-ldap "+secure+pattern, "worker").As("worker", "ldap-secret", "/").WantNoLogin(t)
	})
}

func TestSilentLDAPServerHoldsUpOnlyItsOwnLogins(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer silent.Close()
	b, result := startWithLDAP(t, "--auth-ldap ldap://"+silent.Addr().String(), "worker"), make(chan error, 1)
	go func() {
		_, err := amqp.Dial(b.As("worker", "ldap-secret", "/").URL)
		result <- err
	}()
	asked, err := silent.Accept()
	check(t, err)
	defer asked.Close()
	b.Connect(t)
	if len(result) > 0 {
		t.Error("another user logged in only after the timeout")
	}
	if brokertest.Await(t, "the end of the login", result).Value == nil {
		t.Error("the login succeeded")
	}
}

func TestLDAPKeysOfRabbitMQKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	plain, _ := startSlapd(t, brokertest.NewAuthority(t))
	search := "servers.1=127.0.0.1 port=" + plain[strings.LastIndex(plain, ":")+1:] + " dn_lookup_base=o=shop dn_lookup_bind=anon "
	for keys, user := range map[string]string{
		"dn_lookup_attribute=uid user_bind_pattern=${username}@example.com":                "worker",
		"dn_lookup_attribute=uid user_bind_pattern=${username} user_dn_pattern=${ad_user}": `SHOP\worker`,
		"dn_lookup_attribute=uid user_dn_pattern=uid=${username},o=shop":                   "worker",
		"user_bind_pattern=uid=${username},ou=guests,o=shop":                               "visitor",
	} {
		file := filepath.Join(t.TempDir(), "rabbitmq.conf")
		check(t, os.WriteFile(file, []byte(strings.ReplaceAll(" "+search+keys, " ", "\nauth_ldap.")), 0o600))
		b := startWithLDAP(t, "--config "+file, user)
		b.As(user, "ldap-secret", "/").Connect(t)
		b.As(user, "wrong", "/").WantNoLogin(t)
	}
}

func TestLDAPOutageIsNotReportedAsAWrongPassword(t *testing.T) {
	t.Parallel()
	const noticeOfDisconnection = "\x30\x24\x02\x01\x00\x78\x1f\x0a\x01\x34\x04\x00\x04\x00\x8a\x16" + "1.3.6.1.4.1.1466.20036"
	for name, flags := range map[string]string{"plain": "", "StartTLS": " --auth-ldap-starttls"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			directory, err := net.Listen("tcp", "127.0.0.1:0")
			check(t, err)
			defer directory.Close()
			go func() {
				for c, err := directory.Accept(); err == nil; c, err = directory.Accept() {
					_, _ = c.Read(make([]byte, 1000))
					_, _ = c.Write([]byte(noticeOfDisconnection))
					c.Close()
				}
			}()
			api, devices := brokertest.FreeAddress(t, "127.0.0.1"), brokertest.FreeAddress(t, "127.0.0.1")
			b := startWithLDAP(t, fmt.Sprintf("--login-wait 5s --http %s --mqtt %s --auth-ldap ldap://%s%s", api, devices, directory.Addr(), flags), "worker")
			for range 7 {
				if response := apitest.Do(t, "GET", "http://worker:secret@"+api+"/api/whoami", nil); response.StatusCode != http.StatusServiceUnavailable {
					t.Fatalf("the API answers %s", response.Status)
				}
			}
			answer, _ := mqtttest.DialClient(t, devices, mqtt.V5, brokertest.Timeout).Handshake("d", mqtttest.Login("worker", "secret"))
			if answer.Code != mqtt.ServerUnavailable {
				t.Errorf("MQTT answers %v", answer.Code)
			}
			if found := apitest.Must(t, "GET", "http://guest:guest@"+api+"/api/attention", nil); !strings.Contains(found, "logins-down") {
				t.Errorf("attention has %s", found)
			}
			if strings.Contains(b.Stderr.String(), "after failed logins") {
				t.Error("the outage has delayed later logins")
			}
		})
	}
}
