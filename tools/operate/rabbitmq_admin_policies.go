package operate

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/pattern"
)

// adminPolicyActions are the verbs that only policies and operator policies have.
var adminPolicyActions = map[string]func(*admin) error{
	"patch": (*admin).patchPolicy, "declare_override": (*admin).patchPolicy, "declare_blanket": (*admin).declareBlanket,
	"update_definition": (*admin).setPolicyKey, "update_definitions_of_all": (*admin).setPolicyKey, "update_definitions_of_all_in": (*admin).setPolicyKey,
	"delete_definition_keys": (*admin).deletePolicyKeys, "delete_definition_keys_from_all": (*admin).deletePolicyKeys,
	"delete_definition_keys_from_all_in": (*admin).deletePolicyKeys, "list_matching_object": (*admin).listMatching,
	"list_conflicting": (*admin).listConflicting, "list_conflicting_in": (*admin).listConflicting,
}

// editPolicies changes the policies that the verb selects: one, those of a virtual host, or all.
func (a *admin) editPolicies(edit func(policy, definition object)) (err error) {
	all := make([]object, 1)
	if strings.Contains(a.verb, "_all") {
		all, err = a.fetch(strings.HasSuffix(a.verb, "_in"))
	} else {
		err = a.request(http.MethodGet, adminKinds[a.kind].one, nil, &all[0])
	}
	if err != nil {
		return err
	}
	for _, p := range all {
		if definition, ok := p["definition"].(map[string]any); ok {
			edit(p, definition)
		}
		if err := a.ask(http.MethodPut, path(adminKinds[a.kind].all, p.text("vhost"), p.text("name")), p, nil); err != nil {
			return err
		}
	}
	return nil
}

// patchPolicy merges keys into a policy, or into a copy that overrides it.
func (a *admin) patchPolicy() error {
	var patch object
	if json.Unmarshal([]byte(a.fields.text("definition")), &patch) != nil {
		return failed(codeData, "--definition must be a JSON object")
	}
	return a.editPolicies(func(p, definition object) {
		maps.Copy(definition, patch)
		if a.verb == "declare_override" {
			p["name"], p["priority"] = cmp.Or(a.fields.text("override_name"), "overrides."+p.text("name")), p.number("priority")+100
		}
	})
}

func (a *admin) setPolicyKey() error {
	if err := a.need("definition_key", "new_value"); err != nil {
		return err
	}
	value := a.fields["new_value"]
	if text := json.RawMessage(a.fields.text("new_value")); json.Valid(text) {
		value = text
	}
	return a.editPolicies(func(_, definition object) { definition[a.fields.text("definition_key")] = value })
}

func (a *admin) deletePolicyKeys() error {
	if err := a.need("definition_keys"); err != nil {
		return err
	}
	keys := append(strings.Split(a.fields.text("definition_keys"), ","), a.args...)
	return a.editPolicies(func(_, definition object) {
		maps.DeleteFunc(definition, func(key string, _ any) bool { return slices.Contains(keys, key) })
	})
}

// declareBlanket declares a policy for the objects that no other policy matches.
func (a *admin) declareBlanket() error {
	all, err := a.fetch(true)
	if err != nil {
		return err
	}
	priority := -20.0 // as in rabbitmqadmin
	for _, p := range all {
		priority = min(priority, p.number("priority")-1)
	}
	a.fields["pattern"], a.fields["priority"] = ".*", priority
	return a.declareObject()
}

// listConflicting lists the policies that share their priority with another in the same virtual host.
func (a *admin) listConflicting() error {
	all, err := a.fetch(strings.HasSuffix(a.verb, "_in"))
	if err != nil {
		return err
	}
	key, count := func(p object) [2]any { return [2]any{p.text("vhost"), p.number("priority")} }, map[[2]any]int{}
	for _, p := range all {
		count[key(p)]++
	}
	return a.print(slices.DeleteFunc(all, func(p object) bool { return count[key(p)] == 1 }), adminPolicyColumns)
}

func (a *admin) listMatching() error {
	all, err := a.fetch(true)
	if err := cmp.Or(a.need("name", "type"), err); err != nil {
		return err
	}
	kind := strings.TrimSuffix(a.fields.text("type"), "s") + "s"
	return a.print(slices.DeleteFunc(all, func(p object) bool {
		target := p.text("apply-to")
		applies := target == "all" || target == kind || target == "queues" && kind != "exchanges"
		names, err := pattern.Compile(p.text("pattern"))
		return !applies || err != nil || !names.Match(a.fields.text("name"))
	}), adminPolicyColumns)
}
