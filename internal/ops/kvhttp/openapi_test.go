package kvhttp

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.yaml.in/yaml/v4"
)

// node is a part of the OpenAPI file.
type node = map[string]any

var spec = sync.OnceValue(func() (root node) {
	p, err := os.ReadFile("../../../docs/reference/openapi.yaml")
	if err == nil {
		err = yaml.Load(p, &root)
	}
	if err == nil { // by way of JSON, so that values have the same types as those in a response
		p, err = json.Marshal(root)
	}
	if err == nil {
		err = json.Unmarshal(p, &root)
	}
	if err != nil {
		panic(err)
	}
	return root
})

// at follows names and references from v. It returns nil if one is missing.
func at(v any, names ...string) node {
	n, _ := v.(node)
	if ref, ok := n["$ref"].(string); ok {
		n = at(spec(), strings.Split(ref, "/")[1:]...)
	}
	if len(names) == 0 {
		return n
	}
	return at(n[names[0]], names[1:]...)
}

func list(v any) []any {
	l, _ := v.([]any)
	return l
}

// conforms returns how a decoded JSON value departs from schema. A field that the schema lacks is an error too.
func conforms(v any, schema node) (err error) {
	for _, one := range list(schema["anyOf"]) {
		if err = conforms(v, at(one)); err == nil {
			return nil
		}
	}
	if enum := list(schema["enum"]); err != nil || enum != nil && !slices.Contains(enum, v) {
		return fmt.Errorf("%v is none of the alternatives", v)
	}
	kind := "null"
	switch v := v.(type) {
	case string:
		kind = "string"
	case float64:
		kind = "integer"
	case bool:
		kind = "boolean"
	case []any:
		kind = "array"
		for _, item := range v {
			if err := conforms(item, at(schema, "items")); err != nil {
				return err
			}
		}
	case node:
		kind = "object"
		for _, name := range list(schema["required"]) {
			if v[name.(string)] == nil {
				return fmt.Errorf("%s is missing", name)
			}
		}
		for name, field := range v {
			if err := conforms(field, at(schema, "properties", name)); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	if kind != schema["type"] {
		return fmt.Errorf("has the type %s instead of %v", kind, schema["type"])
	}
	return nil
}

// checkResponse checks a line of the response to op against the OpenAPI file. op is nil for an unknown path or method.
func checkResponse(t *testing.T, op *operation, status int, contentType, line string) {
	t.Helper()
	response := at(spec(), "components", "responses", "Error")
	if op != nil {
		all := at(spec(), "paths", op.path, strings.ToLower(op.method), "responses")
		if response = at(all, fmt.Sprint(status)); response == nil {
			response = at(all, "default")
		}
	}
	var v any
	err := json.Unmarshal([]byte(line), &v)
	if err == nil {
		err = conforms(v, at(response, "content", contentType, "schema"))
	}
	if err != nil {
		t.Errorf("the OpenAPI file does not allow %d %s %.200s: %v", status, contentType, line, err)
	}
}

// The OpenAPI file must list exactly the operations and parameters that the server takes. The other tests check each
// response against it.
func TestOpenAPI(t *testing.T) {
	described, served := map[string]string{}, map[string]string{}
	for path, methods := range at(spec(), "paths") {
		for method, op := range at(methods) {
			if method == "parameters" {
				continue
			}
			words := []string{at(op)["operationId"].(string)}
			for _, p := range list(at(op)["parameters"]) {
				if at(p)["in"] == "query" {
					words = append(words, at(p)["name"].(string))
				}
			}
			described[strings.ToUpper(method)+" "+path] = strings.Join(words, " ")
		}
	}
	for _, op := range operations {
		served[op.method+" "+op.path] = strings.TrimSpace(op.name + " " + op.params)
	}
	if !maps.Equal(described, served) {
		t.Errorf("described: %q\nserved:    %q", described, served)
	}
}
