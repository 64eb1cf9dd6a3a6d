// Command api prints what the package in a directory exports, for `cargo xtask compat`, in the format of
// crates/compat/src/listing.rs. It also lists the unexported types that exported signatures mention.
package main

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

type lister struct {
	pkg     *types.Package
	objects []types.Object // grows while it is listed
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: api DIRECTORY")
	}
	pkg, err := load(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	l := lister{pkg: pkg}
	for _, name := range pkg.Scope().Names() {
		if token.IsExported(name) {
			l.objects = append(l.objects, pkg.Scope().Lookup(name))
		}
	}
	for i := 0; i < len(l.objects); i++ {
		l.describe(l.objects[i])
	}
}

func load(directory string) (*types.Package, error) {
	// Otherwise, importing net from its sources needs a C compiler.
	build.Default.CgoEnabled = false
	found, err := build.ImportDir(directory, 0)
	if err != nil {
		return nil, err
	}
	positions := token.NewFileSet()
	var files []*ast.File
	for _, name := range found.GoFiles {
		file, err := parser.ParseFile(positions, filepath.Join(directory, name), nil, 0)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	config := types.Config{Importer: importer.ForCompiler(positions, "source", nil)}
	return config.Check(found.Name, positions, files, nil)
}

func fact(format string, arguments ...any) {
	fmt.Printf("  "+format+"\n", arguments...)
}

func (l *lister) describe(object types.Object) {
	fmt.Println(object.Name())
	switch object := object.(type) {
	case *types.Const:
		fact("is: const %s = %s", l.render(object.Type()), object.Val().ExactString())
	case *types.Var:
		fact("is: var %s", l.render(object.Type()))
	case *types.Func:
		fact("is: %s", l.render(object.Type()))
	case *types.TypeName:
		if named, ok := object.Type().(*types.Named); ok {
			l.describeType(named)
		} else {
			fact("is: alias of %s", l.render(object.Type()))
		}
	}
}

func (l *lister) describeType(named *types.Named) {
	generics := l.generics(named.TypeParams())
	switch underlying := named.Underlying().(type) {
	case *types.Struct:
		fact("is: type%s struct", generics)
		l.describeFields(named, underlying, 1)
	case *types.Interface:
		fact("is: type%s interface", generics)
		l.describeInterface(underlying)
		return
	default:
		fact("is: type%s %s", generics, l.render(underlying))
	}
	if types.Comparable(named) {
		fact("comparable")
	}
	pointer := types.NewPointer(named)
	ofPointers, ofValues := types.NewMethodSet(pointer), types.NewMethodSet(named)
	for i := range ofPointers.Len() {
		if method := ofPointers.At(i); method.Obj().Exported() {
			name := method.Obj().Name()
			fact("%s: %s", name, l.render(method.Type()))
			if ofValues.Lookup(l.pkg, name) != nil {
				fact("%s takes a value", name)
			}
		}
	}
	// These can depend on unexported methods.
	for _, name := range l.pkg.Scope().Names() {
		object, ok := l.pkg.Scope().Lookup(name).(*types.TypeName)
		if !ok || !object.Exported() || !types.IsInterface(object.Type()) {
			continue
		}
		if types.AssignableTo(named, object.Type()) {
			fact("implements %s", name)
		}
		if types.AssignableTo(pointer, object.Type()) {
			fact("pointer implements %s", name)
		}
	}
}

// describeFields lists the fields of a struct that can be selected from owner, with those of embedded structs.
func (l *lister) describeFields(owner types.Type, fields *types.Struct, depth int) {
	for i := range fields.NumFields() {
		field := fields.Field(i)
		selected, path, _ := types.LookupFieldOrMethod(owner, true, l.pkg, field.Name())
		if selected != field || len(path) != depth {
			continue
		}
		if field.Exported() {
			fact(".%s: %s", field.Name(), l.render(field.Type()))
		}
		embedded := field.Type()
		if pointer, ok := embedded.(*types.Pointer); ok {
			embedded = pointer.Elem()
		}
		if inner, ok := embedded.Underlying().(*types.Struct); ok && field.Embedded() {
			l.describeFields(owner, inner, depth+1)
		}
	}
}

// describeInterface names all methods in one fact, because a new one breaks the implementations of applications.
func (l *lister) describeInterface(methods *types.Interface) {
	var names []string
	for i := range methods.NumMethods() {
		if method := methods.Method(i); method.Exported() {
			fact("%s: %s", method.Name(), l.render(method.Type()))
			names = append(names, method.Name())
		}
	}
	fact("all methods: {%s}", strings.Join(names, ", "))
	if len(names) == methods.NumMethods() {
		fact("can be implemented")
	}
	if !methods.IsMethodSet() {
		fact("constraint: %s", l.render(methods))
	}
}

// render omits the names of parameters and results.
func (l *lister) render(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Pointer:
		return "*" + l.render(t.Elem())
	case *types.Slice:
		return "[]" + l.render(t.Elem())
	case *types.Map:
		return "map[" + l.render(t.Key()) + "]" + l.render(t.Elem())
	case *types.Signature:
		parameters, results := l.tuple(t.Params()), l.tuple(t.Results())
		if last := len(parameters) - 1; t.Variadic() {
			parameters[last] = "..." + strings.TrimPrefix(parameters[last], "[]")
		}
		return "func" + l.generics(t.TypeParams()) + "(" + strings.Join(parameters, ", ") + ")" + wrap(" (", results, ")")
	case *types.Named:
		object := t.Obj()
		if object.Pkg() == l.pkg && !slices.Contains(l.objects, types.Object(object)) {
			l.objects = append(l.objects, object)
		}
		var arguments []string
		for i := range t.TypeArgs().Len() {
			arguments = append(arguments, l.render(t.TypeArgs().At(i)))
		}
		if object.Pkg() == nil || object.Pkg() == l.pkg {
			return object.Name() + wrap("[", arguments, "]")
		}
		return object.Pkg().Path() + "." + object.Name() + wrap("[", arguments, "]")
	case *types.Interface:
		if t.Empty() {
			return "any"
		}
	}
	return types.TypeString(t, types.RelativeTo(l.pkg))
}

func (l *lister) tuple(variables *types.Tuple) (texts []string) {
	for i := range variables.Len() {
		texts = append(texts, l.render(variables.At(i).Type()))
	}
	return texts
}

func (l *lister) generics(parameters *types.TypeParamList) string {
	var texts []string
	for i := range parameters.Len() {
		texts = append(texts, parameters.At(i).String()+" "+l.render(parameters.At(i).Constraint()))
	}
	return wrap("[", texts, "]")
}

func wrap(before string, texts []string, after string) string {
	if len(texts) == 0 {
		return ""
	}
	return before + strings.Join(texts, ", ") + after
}
