package admin

import (
	"cmp"
	"html/template"
	"regexp"
	"strings"
)

var nameInPath = regexp.MustCompile(`\{([^}]+)\}`)

// openAPI describes the endpoints in the form of OpenAPI 3.1.
func openAPI(r *request) (any, error) {
	paths := make(map[string]object)
	for _, e := range r.api.routes {
		if paths[e.path] == nil {
			paths[e.path] = object{}
		}
		parameters := []object{}
		for _, m := range nameInPath.FindAllStringSubmatch(e.path, -1) {
			parameters = append(parameters, object{"name": m[1], "in": "path", "required": true, "schema": object{"type": "string"}})
		}
		operation := object{
			"summary": e.about, "operationId": strings.ToLower(e.method) + strings.NewReplacer("/", "_", "{", "", "}", "", "-", "_", ".", "_").Replace(e.path),
			"parameters": parameters, "x-needs": e.need.String(),
			"responses": object{
				"default": object{"description": "The result, or an object with error and reason"},
				"429":     object{"description": "The user's requests in progress have reached the HTTP API memory limit"},
			},
		}
		if e.action != nil {
			operation["x-plans"] = true
		}
		if e.need == public {
			operation["security"] = []object{}
		}
		if e.method == put || e.method == post {
			operation["requestBody"] = object{"content": object{"application/json": object{"schema": object{}}}}
			operation["x-max-body-bytes"] = bodyLimitOf(e.path).bytes
			operation["responses"].(object)["413"] = object{"description": "The body has too many bytes or JSON values"}
		}
		paths[e.path][strings.ToLower(e.method)] = operation
	}
	return object{
		"openapi": "3.1.0", "info": object{"title": "Millrace management API", "version": r.api.Version}, "paths": paths,
		"servers":    []object{{"url": cmp.Or(r.api.PathPrefix, "/")}},
		"components": object{"securitySchemes": object{"basic": object{"type": "http", "scheme": "basic"}}}, "security": []object{{"basic": []string{}}},
	}, nil
}

// String says who may use an endpoint.
func (n need) String() string {
	return [...]string{
		"management", "management, and permission in the virtual host", "policymaker", "monitoring", "monitoring or policymaker", "administrator", "no login",
	}[n]
}

// page is an answer in HTML.
type page struct{ template.HTML }

var referencePage = template.Must(template.New("").Parse(`<!DOCTYPE html>
<html lang="en"><meta charset="utf-8"><title>Millrace API</title>
<style>body{font:16px/1.5 system-ui;margin:2rem auto;max-width:70rem;padding:0 1rem}td{padding:.2rem .8rem .2rem 0;vertical-align:top}code{white-space:nowrap}</style>
<h1>Management API</h1>
<p>Machine-readable: <a href="{{.Prefix}}/api/openapi.json">openapi.json</a>.</p>
<table>{{range .Rows}}<tr><td><code>{{.Method}} {{.Path}}</code><td>{{.About}}<td>{{.Need}}{{end}}</table>
`))

// reference lists the endpoints for people.
func reference(r *request) (any, error) {
	type row struct {
		Method, Path, About string
		Need                need
	}
	var rows []row
	for _, e := range r.api.routes {
		rows = append(rows, row{e.method, e.path, e.about, e.need})
	}
	var b strings.Builder
	err := referencePage.Execute(&b, object{"Prefix": r.api.PathPrefix, "Rows": rows})
	return page{template.HTML(b.String())}, err
}
