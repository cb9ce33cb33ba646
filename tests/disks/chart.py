"""Draws measurements of the nodes over time."""

COLOURS = {1: "#1b6ec2", 2: "#d9730d", 3: "#2f8f46"}
LEFT, WIDTH, HEIGHT, STEP = 50, 730, 90, 135


def draw(samples, path):
    """`samples` has the values by node, day and name."""
    days, names = max(samples[1]), list(samples[1][1])
    parts = [
        f'<text x="{560 + 60 * node}" y="20" fill="{it}">node {node}</text>'
        for node, it in COLOURS.items()
    ]
    for row, name in enumerate(names):
        top = max(values[name] for node in samples.values() for values in node.values())
        parts += [
            f'<g transform="translate({LEFT} {30 + row * STEP})"><text y="-8">{name}</text>',
            f'<rect width="{WIDTH}" height="{HEIGHT}" fill="#f3f4f6"/><g text-anchor="end">',
            f'<text x="-6" y="10">{top:.0f}</text><text x="-6" y="{HEIGHT}">0</text>',
            f'<text x="{WIDTH}" y="{HEIGHT + 15}">day {days}</text></g>',
        ]
        for node, values in samples.items():
            line = " ".join(
                f"{'L' if day - 1 in values else 'M'}{WIDTH * day // days} "
                f"{HEIGHT * (1 - it[name] / top):.0f}"
                for day, it in values.items()
            )
            parts.append(f'<path d="{line}" fill="none" stroke="{COLOURS[node]}"/>')
        parts.append("</g>")
    path.write_text(
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 800 {len(names) * STEP + 10}" '
        'font-family="sans-serif" font-size="13"><rect width="100%" height="100%" fill="white"/>'
        + "\n".join([*parts, "</svg>\n"])
    )
