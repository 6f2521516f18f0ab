package main

import (
	"fmt"
	"go/types"
	"slices"
	"strings"
)

const modulePrefix = "github.com/witnessd/witnessd/"

// findBreaks returns the lines of a released API that no longer hold.
func findBreaks(packages []*types.Package, released []string) []string {
	names := map[string]bool{}
	for _, line := range released {
		if fields := strings.Fields(line); len(fields) > 1 {
			names[fields[1]] = true
		}
	}
	current := describeAPI(packages, names)
	return slices.DeleteFunc(slices.Clone(released), func(line string) bool {
		_, found := slices.BinarySearch(current, line)
		return found
	})
}

// describeAPI returns one sorted line for each fact that a program may rely on. If only is not nil, other top-level
// names are ignored. A type is printed by the first remaining name that denotes it, so a type that was renamed or
// moved behind an alias keeps its released name.
func describeAPI(packages []*types.Package, only map[string]bool) []string {
	d := description{typeNames: map[string]string{}}
	var objects []types.Object
	for _, pkg := range packages {
		d.addLine("package", shortPath(pkg))
		for _, name := range pkg.Scope().Names() {
			if o := pkg.Scope().Lookup(name); o.Exported() && (only == nil || only[qualifiedName(o)]) {
				objects = append(objects, o)
			}
		}
	}
	for _, o := range slices.Backward(objects) {
		if _, ok := o.(*types.TypeName); ok {
			d.typeNames[types.Unalias(o.Type()).String()] = qualifiedName(o)
		}
	}
	for _, o := range objects {
		name, typ := qualifiedName(o), d.formatType(o.Type())
		switch o := o.(type) {
		case *types.Const:
			d.addLine("const", name, typ)
			d.addLine("value", name, o.Val().ExactString())
		case *types.Var:
			d.addLine("var", name, typ)
		case *types.Func:
			d.addLine("func", name, typ)
		case *types.TypeName:
			d.addLine("type", name, typ)
			d.addMembers(name, o.Type())
		}
	}
	slices.Sort(d.lines)
	return d.lines
}

func shortPath(pkg *types.Package) string { return strings.TrimPrefix(pkg.Path(), modulePrefix) }

func qualifiedName(o types.Object) string { return shortPath(o.Pkg()) + "." + o.Name() }

type description struct {
	typeNames map[string]string // from a type's current name to its released one
	lines     []string
}

func (d *description) addLine(words ...string) { d.lines = append(d.lines, strings.Join(words, " ")) }

func (d *description) addMembers(name string, t types.Type) {
	if types.Comparable(t) {
		d.addLine("comparable", name)
	}
	switch u := t.Underlying().(type) {
	case *types.Struct:
		d.addLine("struct", name)
		d.addFields(name, u)
	case *types.Interface:
		// A new method breaks other implementations, unless an unexported method already rules them out.
		if !slices.ContainsFunc(slices.Collect(u.Methods()), func(m *types.Func) bool { return !m.Exported() }) {
			d.addLine("interface", name, fmt.Sprint(u.NumMethods()), "methods")
		}
	default:
		d.addLine("underlying", name, d.formatType(u))
	}
	for receiver, t := range map[string]types.Type{name: t, "*" + name: types.NewPointer(t)} {
		for m := range types.NewMethodSet(t).Methods() {
			if m.Obj().Exported() {
				d.addLine("method", receiver, m.Obj().Name(), d.formatType(m.Type()))
			}
		}
	}
}

func (d *description) addFields(name string, s *types.Struct) {
	for f := range s.Fields() {
		if f.Exported() {
			d.addLine("field", name, f.Name(), d.formatType(f.Type()))
		}
		if inner, ok := f.Type().Underlying().(*types.Struct); ok && f.Embedded() {
			d.addFields(name+" promoted", inner)
		} else if f.Embedded() && f.Exported() {
			d.addLine("embedded", name, f.Name())
		}
	}
}

// formatType prints a type with released type names and without parameter names.
func (d *description) formatType(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if name, ok := d.typeNames[t.String()]; ok {
			return name
		}
		name, _, _ := strings.Cut(types.TypeString(t, shortPath), "[")
		for arg := range t.TypeArgs().Types() {
			name += "[" + d.formatType(arg) + "]"
		}
		return name
	case *types.Pointer:
		return "*" + d.formatType(t.Elem())
	case *types.Slice:
		return "[]" + d.formatType(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), d.formatType(t.Elem()))
	case *types.Map:
		return "map[" + d.formatType(t.Key()) + "]" + d.formatType(t.Elem())
	case *types.Chan:
		return []string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] +
			d.formatType(t.Elem())
	case *types.Signature:
		params := d.formatTuple(t.Params())
		if t.Variadic() {
			params += "..."
		}
		return "func(" + params + ") (" + d.formatTuple(t.Results()) + ")"
	case *types.Interface:
		if t.Empty() { // go/types prints what the alias stands for: interface{}
			return "any"
		}
		return types.TypeString(t, shortPath)
	default:
		return types.TypeString(t, shortPath)
	}
}

func (d *description) formatTuple(t *types.Tuple) string {
	var list []string
	for v := range t.Variables() {
		list = append(list, d.formatType(v.Type()))
	}
	return strings.Join(list, ", ")
}
