package classic

// Generation returns the current generation ID.
func (g *Group) Generation() int32 { return g.generation }
