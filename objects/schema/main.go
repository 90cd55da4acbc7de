// Prints the fields of all Kubernetes kinds, from the Go types in the given modules. The .proto files lack what JSON
// needs: its names, which fields are embedded, and which zero values are left out.
package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
)

// declared is a Go type, with the names that its file knows.
type declared struct {
	pkg     string
	imports map[string]string
	spec    *ast.TypeSpec
}

var (
	types    = map[string]declared{} // by import path, a dot and the name
	groups   = map[string]string{}   // by import path
	messages = map[string]string{}
	scalars  = map[string]string{"string": "string", "bool": "bool", "int32": "int", "int64": "int", "float64": "float"}
	// Types that write their own JSON.
	special = map[string]string{
		"Time": "time", "MicroTime": "microtime", "Duration": "duration", "Quantity": "quantity", "IntOrString": "intorstring",
		"FieldsV1": "json", "RawExtension": "json", "JSON": "json",
	}
)

func main() {
	fmt.Println("# Names and numbers of the Kubernetes API (The Kubernetes Authors, Apache-2.0). Written by `objects/schema/run write` from:")
	for _, dir := range os.Args[1:] {
		fmt.Println("# k8s.io/" + filepath.Base(dir))
		module, _, _ := strings.Cut("k8s.io/"+filepath.Base(dir), "@")
		if err := fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.Contains(name, "generated") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			return read(path.Join(module, path.Dir(name)), filepath.Join(dir, name))
		}); err != nil {
			panic(err)
		}
	}
	for _, d := range types {
		fields, ok := d.spec.Type.(*ast.StructType)
		if ok && !strings.HasPrefix(d.pkg, "k8s.io/apimachinery") && slices.ContainsFunc(fields.Fields.List, isMetadata) {
			shape(d, d.spec.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(messages)) {
		fmt.Println(name + messages[name])
	}
}

func read(pkg, name string) error {
	file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	imports := map[string]string{}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			return false
		case *ast.ImportSpec:
			imported := strings.Trim(node.Path.Value, `"`)
			imports[cmp.Or(node.Name, ast.NewIdent(path.Base(imported))).Name] = imported
		case *ast.TypeSpec:
			types[pkg+"."+node.Name.Name] = declared{pkg, imports, node}
		case *ast.ValueSpec:
			if node.Names[0].Name == "GroupName" {
				groups[pkg] = strings.Trim(node.Values[0].(*ast.BasicLit).Value, `"`)
			}
		}
		return true
	})
	return nil
}

func tag(field *ast.Field, name string) []string {
	return strings.Split(reflect.StructTag(strings.Trim(cmp.Or(field.Tag, &ast.BasicLit{}).Value, "`")).Get(name), ",")
}

func isMetadata(field *ast.Field) bool {
	named, ok := field.Type.(*ast.SelectorExpr)
	return ok && named.Sel.Name == "ObjectMeta" && len(tag(field, "protobuf")) > 1
}

// shape spells a type, and adds the messages that it needs.
func shape(within declared, expr ast.Expr) string {
	name := ""
	switch expr := expr.(type) {
	case *ast.StarExpr:
		return "*" + shape(within, expr.X)
	case *ast.MapType:
		return "{}" + strings.Replace(shape(within, expr.Value), "[]string", "strings", 1)
	case *ast.ArrayType:
		if item, ok := expr.Elt.(*ast.Ident); ok && item.Name == "byte" {
			return "bytes"
		}
		return "[]" + shape(within, expr.Elt)
	case *ast.SelectorExpr:
		name = within.imports[expr.X.(*ast.Ident).Name] + "." + expr.Sel.Name
	case *ast.Ident:
		if scalar, ok := scalars[expr.Name]; ok {
			return scalar
		}
		name = within.pkg + "." + expr.Name
	}
	d, ok := types[name]
	if !ok {
		panic(within.spec.Name.Name + " has the unknown type " + name)
	}
	if fields, ok := d.spec.Type.(*ast.StructType); ok {
		return strings.TrimPrefix(message(d, fields), apiVersion(within))
	}
	return shape(d, d.spec.Type)
}

func apiVersion(d declared) string { return path.Join(groups[d.pkg], path.Base(d.pkg)) }

func message(d declared, fields *ast.StructType) string {
	if word, ok := special[d.spec.Name.Name]; ok {
		return word
	}
	name := apiVersion(d) + "." + d.spec.Name.Name
	if _, begun := messages[name]; begun {
		return name
	}
	messages[name] = ""
	for _, field := range fields.Fields.List {
		wire, json := tag(field, "protobuf"), tag(field, "json")
		if len(wire) < 2 {
			continue
		}
		if json[0] == "" && len(field.Names) > 0 {
			json[0] = field.Names[0].Name
		}
		mark := ""
		if slices.Contains(json, "omitzero") {
			mark = "??"
		} else if slices.Contains(json, "omitempty") {
			mark = "?"
		}
		spelt := fmt.Sprintf(" %s:%s%s:%s", wire[1], json[0], mark, shape(d, field.Type))
		messages[name] += spelt
	}
	return name
}
