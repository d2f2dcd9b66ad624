package cli

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
	"github.com/paxbench/paxbench/internal/base/plaintext"
)

// These limits for a configuration file are checked before it is parsed, because the YAML parser needs quadratic time
// and memory for some inputs. A file with every setting has about 2 KiB, 300 tokens and 2 levels.
const (
	configBytesMax  = 256 << 10
	configTokensMax = 10_000
	configDepthMax  = 8
)

// readConfig returns the text of a configuration file. Errors name the file.
func readConfig(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, configBytesMax+1))
	if err != nil {
		return "", err
	}
	if len(raw) > configBytesMax {
		return "", fmt.Errorf("%s is larger than the limit of %d KiB; check that it is the right file",
			path, configBytesMax>>10)
	}
	text, err := plaintext.Decode(raw)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return string(text), nil
}

// parseYAML checks the limits and parses text.
func parseYAML(text string) (*ast.File, error) {
	tokens := lexer.Tokenize(text)
	if err := checkTokens(tokens); err != nil {
		return nil, err
	}
	file, err := parser.Parse(tokens, 0)
	// The parser's own message quotes the surrounding lines, which can be very long.
	var syntax interface {
		GetToken() *token.Token
		GetMessage() string
	}
	if errors.As(err, &syntax) && syntax.GetToken() != nil {
		at := syntax.GetToken().Position
		return nil, fmt.Errorf("line %d, column %d: invalid YAML: %.200s", at.Line, at.Column, syntax.GetMessage())
	}
	return file, err
}

// checkTokens enforces the limits on nesting and on the number of tokens. It also rejects anchors, aliases and tags.
// Settings have no use for them, and aliases would let a small file expand to a huge value.
func checkTokens(tokens token.Tokens) error {
	brackets := 0     // number of open [ and {
	var indents []int // the columns of the open block lists and mappings
	for i, t := range tokens {
		switch t.Type {
		case token.AnchorType, token.AliasType, token.TagType:
			return fmt.Errorf("line %d: YAML anchors (&), aliases (*) and tags (!) are not supported; write the value "+
				"out, and quote it if it starts with one of these characters", t.Position.Line)
		case token.SequenceStartType, token.MappingStartType:
			brackets++
		case token.SequenceEndType, token.MappingEndType:
			brackets = max(brackets-1, 0)
		case token.SequenceEntryType, token.MappingKeyType, token.MappingValueType:
			if brackets > 0 && t.Type == token.MappingValueType {
				break // already counted by its bracket
			}
			column := t.Position.Column
			if t.Type == token.MappingValueType && i > 0 {
				column = tokens[i-1].Position.Column // a mapping starts at its key, not at the colon
			}
			for len(indents) > 0 && indents[len(indents)-1] >= column {
				indents = indents[:len(indents)-1]
			}
			indents = append(indents, column)
		}
		if brackets+len(indents) > configDepthMax {
			return fmt.Errorf("line %d: nested deeper than the limit of %d levels", t.Position.Line, configDepthMax)
		}
	}
	if len(tokens) > configTokensMax {
		return fmt.Errorf("it has more than the limit of %d YAML tokens; check that it is the right file",
			configTokensMax)
	}
	return nil
}
