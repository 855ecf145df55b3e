package batch

import (
	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

func (p *Plan) isTableFunction(call *syntax.Call) bool {
	return p.dialect.HasKind(call.Name, function.Table) ||
		p.config.Extension != nil && p.config.Extension.IsTableFunction(call.Name)
}

// planTableFunctions appends a column for each call. The functions advance together, and one that has fewer rows than
// another is padded with NULL. ksqlDB and PostgreSQL agree on this.
func (s *scope) planTableFunctions(input *operator, calls []*syntax.Call) (*operator, error) {
	if len(calls) == 0 {
		return input, nil
	}
	functions, err := mapAll(calls, s.compileTableFunction)
	if err != nil {
		return nil, err
	}
	var details []syntax.Expr
	for i, call := range calls {
		s.computed[call] = s.addColumn(functions[i].Type.Elem)
		details = append(details, call)
	}
	return input.then("Table function", details, func(yield consumer) error {
		return input.run(func(row []any) error {
			arrays, err := evalRow(functions, row)
			if err != nil {
				return err
			}
			return s.plan.expand(row, arrays, yield)
		})
	}), nil
}

func (s *scope) compileTableFunction(call *syntax.Call) (expr.Compiled, error) {
	if c, ok, err := s.extend(call); ok {
		return c, err
	}
	return expr.CompileTableFunction(call, &s.compiler)
}

// expand yields row once for each index of the longest array, followed by the elements at that index.
func (p *Plan) expand(row, arrays []any, yield consumer) error {
	memory := p.meter.account("a table function")
	defer memory.release()
	if err := memory.charge(types.Size(arrays)); err != nil {
		return err
	}
	for index := 0; ; index++ {
		expanded := make([]any, len(row)+len(arrays))
		copy(expanded, row)
		hasElement := false
		for i, array := range arrays {
			if elements, _ := array.([]any); index < len(elements) {
				expanded[len(row)+i], hasElement = elements[index], true
			}
		}
		if !hasElement {
			return nil
		}
		if err := p.meter.spendRow(len(expanded)); err != nil {
			return err
		}
		if err := yield(expanded); err != nil {
			return err
		}
	}
}
