package server

import (
	"encoding/json/v2"
	"fmt"

	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// VHostDefault gives limits or an operator policy to each new virtual host whose name matches.
type VHostDefault = definitions.HostDefault

// ParseVHostDefaults reads a JSON list. An empty text has no defaults.
func ParseVHostDefaults(text string) (all []VHostDefault, err error) {
	if text == "" {
		return nil, nil
	}
	if err := json.Unmarshal([]byte(text), &all, json.RejectUnknownMembers(true)); err != nil {
		return nil, fmt.Errorf("defaults of virtual hosts: %w", err)
	}
	return all, nil
}
