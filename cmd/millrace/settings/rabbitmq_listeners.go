package settings

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"
)

// listener joins all listeners of a kind into one list of addresses. A port alone listens on all interfaces, in IPv4 and IPv6, so it
// makes other listeners on that port redundant.
func listener(l line, f file) (string, error) {
	kind := strings.ToLower(l.key)
	kind = kind[:strings.Index(kind, "listeners.")+len("listeners.tcp")]
	if f.is(kind, "none") {
		return "none", nil
	}
	if _, _, err := splitAddress(l.value); err != nil {
		return "", err
	}
	var all [][2]string
	wildcard := make(map[string]string) // by port, the first host that stands for all interfaces
	for _, one := range f.withKeys(kind + ".*") {
		host, port, err := splitAddress(one.value)
		if err != nil { // reported for its own line
			continue
		}
		if _, found := wildcard[port]; !found && port != "0" && (host == "" || net.ParseIP(host).IsUnspecified()) {
			wildcard[port] = host
		}
		all = append(all, [2]string{host, port})
	}
	var list []string
	for _, a := range all {
		host, found := wildcard[a[1]]
		if !found {
			host = a[0]
		}
		if address := net.JoinHostPort(host, a[1]); a[1] == "0" || !slices.Contains(list, address) {
			list = append(list, address)
		}
	}
	return strings.Join(list, ","), nil
}

// splitAddress reads a port, or address:port. RabbitMQ writes IPv6 addresses without brackets: ::1:5672.
func splitAddress(text string) (host, port string, err error) {
	port = text
	if colon := strings.LastIndexByte(text, ':'); colon >= 0 {
		host, port = strings.Trim(text[:colon], "[]"), text[colon+1:]
	}
	n, ok := integer(port)
	if !ok || n < 0 || n > 65535 {
		return "", "", errNotAllowed(text, "a port or address:port")
	}
	return host, strconv.FormatInt(n, 10), nil
}

var standardPorts = map[string]string{
	"management.tcp": "15672", "management.ssl": "15671", "prometheus.tcp": "15692", "web_mqtt.tcp": "15675", "web_mqtt.ssl": "15676",
	"web_stomp.tcp": "15674", "web_stomp.ssl": "15673",
}

// httpPort makes one address of the keys port, ip and listener of an HTTP listener.
func httpPort(l line, f file) (string, error) {
	section, _ := splitKey(l.key)
	return httpAddress(f, section, standardPorts[section])
}

func httpAddress(f file, section, standardPort string) (_ string, err error) {
	host, port := "", standardPort
	if both := f.last(section + ".listener"); strings.EqualFold(both, "none") {
		return "none", nil
	} else if both != "" {
		if host, port, err = splitAddress(both); err != nil {
			return "", err
		}
	}
	port = cmp.Or(f.last(section+".port"), port)
	n, ok := integer(port)
	if !ok || n < 0 || n > 65535 {
		return "", errNotAllowed(port, "a port")
	}
	return net.JoinHostPort(strings.Trim(cmp.Or(f.last(section+".ip"), host), "[]"), strconv.FormatInt(n, 10)), nil
}

// legacyListener reads management.listener.*, which stands for management.ssl.* if its key ssl is true, and else for management.tcp.*.
func legacyListener(section string) func(line, file) (string, error) {
	return func(_ line, f file) (string, error) {
		ssl := f.last("management.listener.ssl")
		secure, ok := boolean(ssl)
		switch {
		case !ok && ssl != "":
			return "", errNotAllowed(ssl, "true or false")
		case secure != (section == "management.ssl"):
			return "", errNextRow
		case f.last(section+".port") != "":
			return "", ignore(section + ".port takes precedence")
		case f.last("management.listener.ip") == "" && f.last(section+".ip") != "":
			return httpAddress(f, section, cmp.Or(f.last("management.listener.port"), standardPorts[section]))
		}
		return httpAddress(f, "management.listener", standardPorts[section])
	}
}

// advertised makes one address of a pair of keys that end in host and port.
func advertised(l line, f file) (string, error) {
	prefix := strings.ToLower(l.key[:len(l.key)-len("host")])
	return strings.TrimSuffix(net.JoinHostPort(strings.Trim(f.last(prefix+"host"), "[]"), f.last(prefix+"port")), ":"), nil
}

// singleStackPorts returns the setting that keeps IPv6 closed on the ports for which RabbitMQ's keys name only 0.0.0.0.
func (r *reading) singleStackPorts() []Setting {
	hasIPv6 := func(port string) bool {
		return slices.ContainsFunc(r.file.lines, func(l line) bool {
			host, itsPort, _ := splitAddress(l.value)
			return strings.Contains(strings.ToLower(l.key), "listeners.") && itsPort == port && (host == "" || host == "::")
		})
	}
	var ports []string
	var from Place
	for _, s := range r.given {
		for address := range strings.SplitSeq(s.Value, ",") {
			if port, ok := strings.CutPrefix(address, "0.0.0.0:"); ok && s.From.IsRabbitMQKey() && !hasIPv6(port) && !slices.Contains(ports, port) {
				ports, from = append(ports, port), s.From
			}
		}
	}
	if ports == nil {
		return nil
	}
	return []Setting{{"single-stack-ports", strings.Join(ports, ","), from}}
}
