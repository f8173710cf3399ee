package mosquitto

import (
	"cmp"
	"maps"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// bridge is a connection line with the options that follow it.
type bridge struct {
	name   string
	topics []string
	options
}

type parameter struct {
	VHost     string         `json:"vhost"`
	Component string         `json:"component"`
	Name      string         `json:"name"`
	Value     map[string]any `json:"value"`
}

var convertedBridgeKeys = strings.Fields(`address addresses remote_clientid clientid remote_username username remote_password password keepalive_interval
	bridge_cafile bridge_certfile bridge_keyfile bridge_insecure bridge_tls_use_os_certs bridge_protocol_version try_private restart_timeout local_clientid`)

// bridgeAlike is [alike] for the options of a bridge.
var bridgeAlike = map[string]string{
	"cleansession": "false", "local_cleansession": "false", "notifications": "false", "round_robin": "false", "start_type": "automatic",
	"bridge_attempt_unsubscribe": "false", "bridge_outgoing_retain": "true", "bridge_tls_version": "tlsv1.2",
}

func (o options) first(keys ...string) (value string) {
	for _, key := range keys {
		value = cmp.Or(value, o[key].value)
	}
	return value
}

// bridges converts the connection blocks into shovels.
func (c *conversion) bridges() (all []parameter) {
	host, _ := os.Hostname() // Mosquitto's default client ID begins with it
	for _, b := range c.Config.bridges {
		uris := b.uris()
		if len(uris) == 0 || len(b.topics) == 0 || b.first("bridge_psk") != "" {
			c.notef("bridge %.100q is not converted: it lacks an address or a topic, or has a pre-shared key", b.name)
			continue
		}
		all = append(all, parameter{c.VHost, "shovel", b.name, map[string]any{
			"uri": uris, "mqtt-topics": b.topics, "mqtt-client-id": cmp.Or(b.first("remote_clientid", "clientid"), host+"."+b.name),
		}})
		c.notef("bridge %.100q starts when you load the definitions, so stop Mosquitto's first; it does not publish its state under $SYS", b.name)
		for _, key := range slices.Sorted(maps.Keys(b.options)) {
			if o := b.options[key]; !slices.Contains(convertedBridgeKeys, key) && bridgeAlike[key] != o.value {
				c.notef("%s: %.100q is not converted: a bridge has no such setting", o.where, key)
			}
		}
	}
	return all
}

func (b *bridge) uris() (all []string) {
	u, query := url.URL{Scheme: "mqtt"}, url.Values{"heartbeat": {cmp.Or(b.first("keepalive_interval"), "60")}}
	if user := b.first("remote_username", "username"); user != "" {
		u.User = url.UserPassword(user, b.first("remote_password", "password"))
	}
	if b.first("bridge_cafile", "bridge_capath") != "" || b.isTrue("bridge_tls_use_os_certs") {
		u.Scheme = "mqtts"
	}
	for key, name := range map[string]string{"bridge_cafile": "cacertfile", "bridge_certfile": "certfile", "bridge_keyfile": "keyfile"} {
		if path, err := filepath.Abs(b.first(key)); err == nil && b.first(key) != "" {
			query.Set(name, path)
		}
	}
	if b.isTrue("bridge_insecure") { // Mosquitto then skips only the check of the name
		query.Set("server_name_indication", "disable")
	}
	u.RawQuery = strings.ReplaceAll(query.Encode(), "+", "%20")
	for address := range strings.FieldsSeq(b.first("address", "addresses")) {
		host, port := address, "1883"
		if at := strings.LastIndexByte(address, ':'); at >= 0 {
			host, port = address[:at], address[at+1:]
		}
		u.Host = net.JoinHostPort(strings.Trim(host, "[]"), port)
		all = append(all, u.String())
	}
	return all
}
