package restapi

import (
	"moldau.dev/moldau/internal/sql/function"
)

func functionList() object {
	return object{"@type": "function_names", "functions": convert(function.All(), func(f *function.Function) object {
		return object{"name": f.Name, "type": f.Kind, "category": f.Category}
	})}
}

// functionDescription describes a function that exists.
func functionDescription(name string) object {
	f := function.Lookup(name)
	variants := convert(f.Variants, func(v function.Variant) object {
		arguments := convert(v.Parameters, func(p function.Parameter) object {
			return object{"name": p.Name, "type": p.Type, "description": "", "isVariadic": p.IsVariadic}
		})
		return object{"arguments": arguments, "returnType": v.Returns, "description": f.Signature(v)}
	})
	return object{
		"@type": "describe_function", "name": f.Name, "type": f.Kind, "description": f.Description,
		"author": "Moldau", "version": "", "path": "internal", "functions": variants,
	}
}
