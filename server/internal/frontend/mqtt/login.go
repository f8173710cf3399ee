package mqtt

import (
	"cmp"
	"encoding/json"
	"errors"
	"net"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// The global parameters that select a virtual host, as in RabbitMQ: JSON objects keyed by port and by certificate subject.
const (
	vhostsByPort    = "mqtt_port_to_vhost_mapping"
	vhostsBySubject = "mqtt_default_vhosts"
)

// credentials returns the client's credentials: a name and password, a certificate, or the anonymous login.
func (c *Config) credentials(client *frontend.Conn, p *mqtt.Connect) (with access.Credentials, vhost string, err error) {
	_, port, _ := net.SplitHostPort(client.Facts().Local)
	vhost = cmp.Or(client.BridgeHost(), mappedVHost(client.Config, vhostsByPort, port), c.VHost)
	name, password := string(p.User), string(p.Password)
	certificate := client.Facts().VerifiedCertificate()
	certified := certificate != nil && c.CertificateLogin
	if c.MosquittoLogins && certified || c.AdmitUnknownUsers && !c.knows(client.Config.Access(), name) {
		name, password = "", ""
	}
	switch {
	case name != "" && password != "":
		if at := strings.LastIndexByte(name, ':'); at >= 0 && !c.PlainUserNames { // vhost:user
			vhost, name = name[:at], name[at+1:]
		}
		return access.Credentials{Name: name, Password: password}, vhost, nil
	case name != "" || password != "":
		return access.Credentials{Name: name}, vhost, errors.New("user name or password is missing")
	case certified:
		subject, _ := access.CertificateName{From: access.FromDistinguishedName}.Of(certificate)
		name, err = c.Certificate.Of(certificate)
		return access.Credentials{Name: name, CertificateVerified: true}, cmp.Or(mappedVHost(client.Config, vhostsBySubject, subject), vhost), err
	case c.Anonymous.Name == "":
		return with, vhost, errors.New("anonymous clients are not allowed")
	}
	return c.Anonymous, vhost, nil
}

func (c *Config) knows(users *access.State, name string) bool {
	if name != "" && name == c.GatewayUser {
		return true
	}
	if !c.PlainUserNames {
		name = name[strings.LastIndexByte(name, ':')+1:]
	}
	_, ok := users.User(name)
	return ok
}

// mappedVHost returns the virtual host that a global parameter maps key to, or "" if there is none.
func mappedVHost(front *frontend.Config, parameter, key string) string {
	p, ok := front.Access().Parameter(parameter)
	if !ok {
		return ""
	}
	var vhosts map[string]string
	if err := json.Unmarshal([]byte(p.Value), &vhosts); err != nil {
		front.Logger.Warn("invalid global parameter: expected a JSON object with virtual host names as values", "name", parameter, "error", err)
	}
	return vhosts[key]
}

// clientIDAllowed reports whether id is the identifier that the client's certificate requires, if any.
func (c *conn) clientIDAllowed(id string) bool {
	from, certificate := c.server.cfg.ClientIDFrom, c.Facts().VerifiedCertificate()
	if from == "" || certificate == nil {
		return true
	}
	name, err := access.CertificateName{From: from}.Of(certificate)
	return err == nil && name == id
}
