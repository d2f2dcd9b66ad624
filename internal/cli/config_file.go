package cli

import (
	"fmt"
	"io"
	"os"

	"github.com/paxbench/paxbench/internal/userfile"
	"go.yaml.in/yaml/v4"
	"go.yaml.in/yaml/v4/plugin/loaderlimits"
)

// These are the limits for a configuration file. One with every setting has about 2 KiB and 2 levels.
const (
	configBytesMax = 256 << 10
	configDepthMax = 8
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
	text, err := userfile.Text(raw)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return string(text), nil
}

// parseYAML returns the keys and values of all documents in text, alternately.
func parseYAML(text string) ([]*yaml.Node, error) {
	var docs []yaml.Node
	limits := yaml.WithPlugin(loaderlimits.New(loaderlimits.DepthValue(configDepthMax)))
	if err := yaml.Load([]byte(text), &docs, yaml.WithAllDocuments(), limits); err != nil {
		return nil, fmt.Errorf("invalid YAML: %.250v", err) // it may quote a very long name
	}
	var pairs []*yaml.Node
	for _, doc := range docs {
		for _, body := range doc.Content {
			if err := checkLiteral(body); err != nil {
				return nil, err
			}
			if body.Kind != yaml.MappingNode && body.ShortTag() != "!!null" {
				return nil, fmt.Errorf("line %d: it must be a mapping of settings, as in 'nodes: 3'", body.Line)
			}
			pairs = append(pairs, body.Content...)
		}
	}
	return pairs, nil
}

// checkLiteral rejects anchors, aliases and tags. Flags parse the text of a value, so these would be lost silently.
func checkLiteral(n *yaml.Node) error {
	if n.Anchor != "" || n.Kind == yaml.AliasNode || n.Style&yaml.TaggedStyle != 0 {
		return fmt.Errorf("line %d: YAML anchors (&), aliases (*) and tags (!) are not supported; write the value "+
			"out, and quote it if it starts with one of these characters", n.Line)
	}
	for _, child := range n.Content {
		if err := checkLiteral(child); err != nil {
			return err
		}
	}
	return nil
}
