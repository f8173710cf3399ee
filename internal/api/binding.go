package api

import (
	"net/url"
	"strings"
)

// PropertiesKey returns the properties_key of a binding that has no arguments. It names the binding in paths.
func PropertiesKey(routingKey string) string {
	if routingKey == "" {
		return "~"
	}
	return strings.ReplaceAll(url.QueryEscape(routingKey), "~", "%7E")
}
