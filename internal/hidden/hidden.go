// Package hidden lets a public type hold state that the engine can reach, but that is not part of the type's API.
package hidden

// Field holds a T. A public type embeds it under an unexported alias, which adds no exported field or method.
type Field[T any] struct{ value T }

func (f *Field[T]) field() *Field[T] { return f }

// Get returns the value of f.
func Get[T any](f *Field[T]) *T { return &f.value }

// In returns the value of the Field that outer embeds.
func In[T any](outer interface{ field() *Field[T] }) *T { return &outer.field().value }
