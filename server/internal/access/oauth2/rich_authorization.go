package oauth2

import (
	"cmp"
	"strings"
)

// richScopes converts the entries of the claim authorization_details (RFC 9396) that have the resource's type into scopes.
func (c *claims) richScopes(cfg *Config) (scopes []string) {
	details, _ := c.all["authorization_details"].([]any)
	for _, detail := range details {
		entry, _ := detail.(map[string]any)
		if kind, _ := entry["type"].(string); kind == "" || kind != cfg.ResourceType {
			continue
		}
		for _, location := range texts(entry["locations"]) {
			pattern, ok := locationPattern(location, cfg.Resource)
			if !ok {
				continue
			}
			for _, action := range texts(entry["actions"]) {
				switch action {
				case "configure", "write", "read":
					scopes = append(scopes, cfg.scopePrefix()+action+":"+pattern)
				case "administrator", "monitoring", "policymaker", "management":
					scopes = append(scopes, cfg.scopePrefix()+"tag:"+action)
				}
				if len(scopes) > maxScopes {
					return scopes // the caller refuses the token
				}
			}
		}
	}
	return scopes
}

// locationPattern converts a location such as cluster:prod/vhost:shop/queue:orders-* into the pattern of a scope. ok is false if the
// location is for another cluster, or names a queue and a different exchange.
func locationPattern(location, resource string) (pattern string, ok bool) {
	parts := make(map[string]string)
	for part := range strings.SplitSeq(location, "/") {
		if fields := strings.FieldsFunc(part, func(r rune) bool { return r == ':' }); len(fields) > 1 {
			parts[fields[0]] = fields[1]
		}
	}
	queue, exchange := parts["queue"], parts["exchange"]
	if !parsePattern(parts["cluster"]).matches(resource) || queue != "" && exchange != "" && queue != exchange {
		return "", false
	}
	return cmp.Or(parts["vhost"], "*") + "/" + cmp.Or(queue, exchange, "*") + "/" + cmp.Or(parts["routing-key"], "*"), true
}
