package shoveltest_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
)

// wantConnectionsOf waits until the shovel's two connections are listed for a user.
func (s *site) wantConnectionsOf(user string) {
	s.t.Helper()
	brokertest.Eventually(s.t, "the shovel's connections", func() bool {
		type connection struct{ Name, User string }
		var all []connection
		s.API().Call(s.t, "GET", "/api/connections", nil, &all)
		return len(slices.DeleteFunc(all, func(c connection) bool { return c.User != user || !strings.HasPrefix(c.Name, "Shovel s, ") })) == 2
	})
}

func TestShovelStopsAndResumesWithItsOwnersRights(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.addUser("maker", "policymaker")
	s.setShovel("maker", nil)
	s.awaitRunning()
	s.wantConnectionsOf("maker")
	for cause, withdraw := range map[string]func(){
		"read access to queue 'from'": func() { s.permit("maker", ".*", "^$") },
		"write access to exchange":    func() { s.permit("maker", "^$", ".*") },
		"no access to virtual host":   func() { s.API().Call(t, "DELETE", "/api/permissions/%2F/maker", nil, nil) },
		"the policymaker tag":         func() { s.addUser("maker", "management") },
	} {
		withdraw()
		s.fill("from", cause)
		s.awaitCause(cause)
		s.WantReady("to", 0)
		s.addUser("maker", "policymaker")
		s.take("to", cause)
	}
}

func TestANewUserOfTheOwnersNameDoesNotInheritItsShovel(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.addUser("maker", "policymaker")
	s.setShovel("maker", nil)
	s.awaitRunning()
	s.API().Call(t, "DELETE", "/api/users/maker", nil, nil)
	s.addUser("maker", "policymaker")
	s.fill("from", "m")
	s.API().Call(t, "POST", "/api/bridges/%2F/shovel/s/restart", nil, nil)
	if status := s.awaitCause(`its owner "maker"`); status.Forwarded != 0 {
		t.Errorf("status: %+v", status)
	}
	s.setShovel("maker", nil)
	s.take("to", "m")
}

func TestShovelWaitsForADeletedVirtualHost(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	create := func() {
		s.API().Call(t, "PUT", "/api/vhosts/other", object{}, nil)
		s.API().Call(t, "PUT", "/api/permissions/other/guest", object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
	}
	create()
	s.setShovel("guest", object{"dest-uri": "amqp:///other"})
	s.awaitRunning()
	s.API().Call(t, "DELETE", "/api/vhosts/other", nil, nil)
	s.awaitCause("other")
	s.fill("from", "m")
	create()
	s.awaitForwarded(1)
	(&brokertest.Broker{URL: s.uri("guest") + "/other"}).Connect(t).WantBodies("to", "m")
}

func TestALocalURIWithAPasswordLogsIn(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.addUser("worker", "")
	s.setShovel("guest", object{"dest-uri": "amqp://worker:wrong@"})
	s.awaitCause("Login was refused")
	s.setShovel("guest", object{"src-uri": "amqp://worker:worker@", "dest-uri": "amqp://worker:worker@/%2F"})
	s.awaitRunning()
	s.wantConnectionsOf("worker")
}

func TestALocalEndNeedsNoPortAndNoPassword(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.fill("from", "m")
	s.Must(s.Shutdown())
	s.Server.Config.Listen, s.Server.Config.Mechanisms = "", []string{"ANONYMOUS"}
	s.Start(t)
	s.setShovel("guest", nil)
	s.awaitForwarded(1)

	// A URI with a login of its own must not fall back to the anonymous user, who is guest.
	s.addUser("maker", "policymaker")
	s.setShovel("maker", object{"src-protocol": "amqp10", "src-uri": "amqp://nobody:wrong@", "src-queue": nil, "src-address": "/queues/from"})
	s.awaitCause("does not offer the SASL mechanism PLAIN")
}

func TestAPolicymakerCannotBorrowTheLoopbackAddress(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{LoopbackUsers: []string{"guest", "console"}})
	s.addUser("maker", "policymaker")
	s.addUser("console", "")
	s.addUser("worker", "")
	s.fill("from", "m")
	const notHere = "only an administrator's bridge may log in on this machine"
	for uri, cause := range map[string]string{
		"amqp://" + s.AMQP: notHere, s.uri("guest"): notHere, s.uri("console"): notHere, s.uri("worker") + "?sasl=anon": notHere,
		"amqp://guest:guest@": "Login was refused",
	} {
		s.setShovel("maker", object{"src-uri": uri})
		s.awaitCause(cause)
	}
	s.WantReady("from", 1)
	s.setShovel("maker", object{"src-uri": s.uri("worker")})
	s.take("to", "m")

	s.addUser("maker", "administrator")
	s.setShovel("maker", object{"src-uri": "amqp://" + s.AMQP})
	s.awaitRunning()
	s.addUser("maker", "policymaker")
	s.awaitCause(notHere)
}

func TestShovelTriesItsAlternatives(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	first := brokertest.StartProxy(t, far.AMQP)
	near.setShovel("guest", object{"dest-uri": []string{"amqp://guest:guest@" + first.Address, far.uri("guest")}})
	if got := near.awaitRunning().To.URI; got != "amqp://"+first.Address {
		t.Errorf("the destination is %s", got)
	}
	first.Refuse()
	first.Cut()
	near.fill("from", "m")
	if got := near.awaitForwarded(1).To.URI; got != "amqp://"+far.AMQP {
		t.Errorf("the destination is %s after the first has failed", got)
	}
}

func TestShovelDialsOnlyAllowedHosts(t *testing.T) {
	t.Parallel()
	far := newSite(t, server.Config{})
	near := newSite(t, server.Config{BridgeHosts: []string{"none"}})
	allow := func(hosts ...string) {
		cfg := near.Server.Config
		cfg.BridgeHosts = hosts
		near.Must(near.Reconfigure(cfg))
	}
	if status, answer := near.tryShovel("guest", object{"dest-uri": far.uri("guest")}); status != http.StatusBadRequest || !strings.Contains(answer, "--bridge-hosts") {
		t.Errorf("got %d %s", status, answer)
	}

	_, port, _ := net.SplitHostPort(far.AMQP)
	allow("127.0.0.2/32")
	near.fill("from", "a", "b")
	near.setShovel("guest", object{"dest-uri": "amqp://guest:guest@localhost:" + port})
	if status := near.awaitCause("--bridge-hosts"); status.Backlog != 2 {
		t.Errorf("status: %+v", status)
	}
	allow(far.AMQP)
	near.awaitForwarded(2)
	allow("none")
	near.awaitCause("--bridge-hosts")
}

func TestShovelOverTLS(t *testing.T) {
	t.Parallel()
	authority := brokertest.NewAuthority(t)
	ca := authority.Write(t, "ca.pem", "CERTIFICATE", authority.Certificate.Raw)
	files := server.TLSConfig{AuthorityFile: ca, Verify: server.VerifyPeer}
	files.CertificateFile, files.KeyFile = authority.ServerFiles(t)
	far := newSite(t, server.Config{TLSListen: "127.0.0.1:0", TLS: files, CertificateName: "common_name"})
	far.addUser("edge", "")
	own := authority.ClientConfig(t, &pkix.Name{CommonName: "edge"}).Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	far.Must(err)
	identity := "&certfile=" + authority.Write(t, "edge.pem", "CERTIFICATE", own.Certificate[0]) + "&keyfile=" + authority.Write(t, "edge.key", "PRIVATE KEY", key)

	near := newSite(t, server.Config{})
	for _, c := range []struct{ password, options, cause string }{
		{"edge", "", "unknown authority"},
		{"edge", "verify=verify_none", ""},
		{"edge", "cacertfile=" + ca, ""},
		{"edge", "cacertfile=" + t.TempDir(), "not a regular file"},
		{"edge", "server_name_indication=other&cacertfile=" + ca, "other"},
		{"edge", "server_name_indication=disable&cacertfile=" + ca, ""},
		{"edge", "server_name_indication=disable", "unknown authority"},
		{"wrong", "auth_mechanism=external&cacertfile=" + ca + identity, ""},
	} {
		near.setShovel("guest", object{"dest-uri": "amqps://edge:" + c.password + "@" + far.TLSAddr().String() + "?" + c.options})
		if c.cause == "" {
			near.awaitRunning()
		} else {
			near.awaitCause(c.cause)
		}
	}
	near.fill("from", "m")
	far.take("to", "m")
}
