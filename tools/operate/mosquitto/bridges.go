package mosquitto

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// bridge is a connection line with the options that follow it.
type bridge struct {
	name   string
	topics []option
	options
}

type parameter struct {
	VHost     string         `json:"vhost"`
	Component string         `json:"component"`
	Name      string         `json:"name"`
	Value     map[string]any `json:"value"`
}

// convertedBridgeKeys keep their meaning, apart from the values that [bridge.difference] names.
var convertedBridgeKeys = strings.Fields(`address addresses remote_clientid clientid remote_username username remote_password password keepalive_interval
	bridge_cafile bridge_certfile bridge_keyfile bridge_insecure bridge_tls_use_os_certs bridge_alpn bridge_protocol_version try_private restart_timeout
	start_type notifications notifications_local_only notification_topic bridge_outgoing_retain bridge_max_packet_size`)

// bridgeAlike is [alike] for the options of a bridge.
var bridgeAlike = map[string]string{
	"cleansession": "false", "local_cleansession": "false", "round_robin": "false", "bridge_require_ocsp": "false",
	"bridge_attempt_unsubscribe": "false", "bridge_tls_version": "tlsv1.2",
}

// bridgeAdvice is [advice] for the options of a bridge.
var bridgeAdvice = map[string]string{
	"cleansession":               "both sessions are persistent, so messages wait while the bridge is down",
	"local_cleansession":         "the local session is persistent, so messages wait while the bridge is down",
	"local_username":             "the bridge has the permissions of the user who loads the definitions",
	"local_clientid":             "the local session is named after the bridge",
	"round_robin":                "each connection tries the addresses in their order",
	"bridge_capath":              "join the certificates in one file for bridge_cafile; without that, the system's are trusted",
	"bridge_tls_version":         "the bridge uses TLS 1.2 or 1.3",
	"bridge_attempt_unsubscribe": "the bridge ends only the subscriptions that it has made itself",
}

// isHarmless reports whether a bridge may run without an option: it then trusts no more peers, and carries no more topics.
func (c *conversion) isHarmless(b *bridge, key string) bool {
	switch key {
	case "local_username", "local_password":
		return c.ACL == nil
	case "bridge_tls_version":
		return b.options[key].word() != "tlsv1.3"
	case "bridge_capath":
		return b.first("bridge_cafile") != "" || filepath.Clean(b.first(key)) == "/etc/ssl/certs" // the system's
	}
	return slices.Contains(convertedBridgeKeys, key) || slices.Contains(strings.Fields(`cleansession local_cleansession local_clientid round_robin
		bridge_attempt_unsubscribe idle_timeout threshold bridge_tcp_keepalive bridge_tcp_user_timeout bridge_reload_type
		bridge_receive_maximum bridge_session_expiry_interval bridge_max_topic_alias`), key)
}

// uncommented returns the words before a comment.
func uncommented(words []string) []string {
	for i := range words {
		if words[i][0] == '#' {
			return words[:i]
		}
	}
	return words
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
		if slices.ContainsFunc(all, func(p parameter) bool { return p.Name == b.name }) {
			c.faults = append(c.faults, fmt.Errorf("there are two bridges %.100q; give the second another name", b.name))
			continue
		}
		clientID := cmp.Or(b.first("remote_clientid", "clientid"), host+"."+b.name)
		p, ofFiles, err := c.shovel(b, clientID)
		switch {
		case err != nil:
			c.faults = append(c.faults, fmt.Errorf("bridge %.100q cannot be converted: %w", b.name, err))
			continue
		case ofFiles != nil:
			c.notef("bridge %.100q cannot connect until the broker can use its files: %v", b.name, ofFiles)
		default:
			c.notef("bridge %.100q starts when you load the definitions, so stop Mosquitto's first; no other site may use its client ID %.255q",
				b.name, clientID)
		}
		all = append(all, p)
		for _, key := range slices.Sorted(maps.Keys(b.options)) {
			switch difference := b.difference(key); {
			case difference == "":
			case !c.isHarmless(b, key):
				c.faultf(b.options[key], "%.100q cannot be enforced: %s; remove this line from a copy of the file", key, difference)
			default:
				c.notef("%s: %.100q is not converted: %s", b.options[key].where, key, difference)
			}
		}
		if len(b.uris()) > 1 && !b.isTrue("round_robin") {
			c.notef("bridge %.100q returns to its first address only when a connection ends, unlike one with round_robin false", b.name)
		}
	}
	return all
}

// shovel converts one bridge. It fails if the broker would skip the result. ofFiles is as for [conversion.check].
func (c *conversion) shovel(b *bridge, clientID string) (p parameter, ofFiles, err error) {
	uris, topics := b.uris(), c.topics(b)
	switch {
	case len(uris) == 0 || len(topics) == 0 || b.first("bridge_psk") != "":
		return p, nil, errors.New("it lacks an address or a topic, or has a pre-shared key")
	case !isText(clientID):
		return p, nil, notText(clientID)
	}
	p = parameter{c.VHost, "shovel", b.name, b.settings()}
	p.Value["uri"], p.Value["mqtt-topics"], p.Value["mqtt-client-id"] = uris, topics, clientID
	ofFiles, err = c.checkShovel(p)
	return p, ofFiles, err
}

// checkShovel asks the broker's code about definitions that have only this parameter.
func (c *conversion) checkShovel(p parameter) (ofFiles, err error) {
	alone, err := json.Marshal(map[string][]parameter{"parameters": {p}})
	if err != nil {
		return nil, err
	}
	faults, ofFiles := c.check(alone, nil)
	if len(faults) == 0 {
		return ofFiles, nil
	}
	text := faults[0].Error()
	if _, cause, found := strings.Cut(text, " is not created: "); found { // the user never sees the file in which it has its place
		text = cause
	}
	return nil, errors.New(text)
}

// difference says how the converted bridge departs from an option, or returns "".
func (b *bridge) difference(key string) string {
	switch word := b.options[key].word(); {
	case key == "bridge_protocol_version" && word != "mqttv311" && word != "mqttv50":
		return "the bridge uses MQTT 3.1.1"
	case key == "start_type" && word != "automatic" && word != "once":
		return "the bridge stays connected"
	case key == "bridge_tls_use_os_certs" && b.isTrue(key) && b.first("bridge_cafile") != "":
		return "only bridge_cafile is trusted"
	case slices.Contains(convertedBridgeKeys, key), word != "" && bridgeAlike[key] == word:
		return ""
	}
	return cmp.Or(bridgeAdvice[key], "a bridge has no such setting")
}

// settings returns the optional keys of the shovel. Mosquitto's defaults are MQTT 3.1.1, try_private and notifications.
func (b *bridge) settings() map[string]any {
	value := map[string]any{"mqtt-try-private": !b.isFalse("try_private")}
	if b.options["bridge_protocol_version"].word() != "mqttv50" {
		value["mqtt-version"] = "3.1.1"
	}
	if !b.isFalse("notifications") {
		value["mqtt-notifications"] = map[bool]string{false: "both", true: "local"}[b.isTrue("notifications_local_only")]
	}
	if topic := b.first("notification_topic"); topic != "" {
		value["mqtt-notification-topic"] = topic
	}
	if b.isFalse("bridge_outgoing_retain") {
		value["mqtt-retain"] = false
	}
	if o, ok := b.options["bridge_max_packet_size"]; ok {
		value["mqtt-max-packet-size"] = atLeast(0, o.word())
	}
	if delays := uncommented(strings.Fields(b.first("restart_timeout"))); len(delays) > 0 { // a constant, or a base and a cap
		value["reconnect-delay"] = atLeast(1, delays[len(delays)-1])
	}
	if b.options["start_type"].word() == "once" {
		value["reconnect-delay"] = 0
	}
	return value
}

// atLeast reads and raises a number as Mosquitto does.
func atLeast(least int, word string) int { return max(atoi(word), least) }

var leadingNumber = regexp.MustCompile(`^\s*([+-]?\d+)`)

// atoi is C's function, which Mosquitto uses: it ignores what follows a number, and returns 0 if there is none.
func atoi(word string) (n int) {
	if found := leadingNumber.FindStringSubmatch(word); found != nil {
		n, _ = strconv.Atoi(found[1]) // on overflow it returns the nearest int
	}
	return n
}

func (b *bridge) uris() (all []string) {
	keepAlive := atLeast(5, cmp.Or(b.options["keepalive_interval"].word(), "60"))
	u, query := url.URL{Scheme: "mqtt"}, url.Values{"heartbeat": {fmt.Sprint(keepAlive)}}
	if user := b.first("remote_username", "username"); user != "" {
		u.User = url.UserPassword(user, b.first("remote_password", "password"))
	}
	if b.first("bridge_cafile", "bridge_capath") != "" || b.isTrue("bridge_tls_use_os_certs") {
		u.Scheme = "mqtts"
		if protocol := b.first("bridge_alpn"); protocol != "" {
			query.Set("alpn", protocol)
		}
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
	for _, address := range uncommented(strings.Fields(b.first("address", "addresses"))) {
		host, port := address, "1883"
		if at := strings.LastIndexByte(address, ':'); at >= 0 {
			host, port = address[:at], strconv.Itoa(atoi(address[at+1:]))
		}
		u.Host = net.JoinHostPort(strings.Trim(host, "[]"), port)
		all = append(all, u.String())
	}
	return all
}
