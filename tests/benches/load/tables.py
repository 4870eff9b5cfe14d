"""Formats results as rows of a Markdown table."""

import platform
import statistics

MIB = 1024 * 1024
ALONE = "the machine alone"


def median(found, name):
    return statistics.median(one[name] for one in found)


def mib(bytes_per_second):
    return f"{bytes_per_second / MIB:.0f} MiB/s"


def latency(found):
    return f"{median(found, 'p50_us') / 1000:.2f} / {median(found, 'p99_us') / 1000:.2f}"


def ratio(own, others):
    """The median over the rounds, since the machine's speed changes between them."""
    return statistics.median(one["per_second"] / other["per_second"] for one, other in zip(own, others))


def compared(label, found, speed, bound_text=""):
    cells = {"": label, ALONE: bound_text}
    for server, figures in found.items():
        cells[server] = f"{speed(median(figures, 'per_second'))}, {latency(figures)} ms, {median(figures, 'cpu_us'):,.0f} us"
        if server != "vaultaire":
            cells[server] += f": **{ratio(found['vaultaire'], figures):.2f}**"
    return cells


def rates(label, found, syncs=None):
    return compared(label, found, lambda rate: f"{rate:,.0f}/s", f"{syncs:,.0f} fdatasync/s" if syncs else "")


def throughput(label, found, size, bound_text=""):
    return compared(label, found, lambda rate: mib(rate * size), bound_text)


def single(label, figures, syncs=None):
    return rates(label, {"vaultaire": figures}, syncs)


def markdown(rows, bench):
    columns = ["", *bench.servers, ALONE]
    lines = [
        f"Medians of {bench.round_count} interleaved rounds of {bench.seconds:g} s on {platform.machine()}: rate, p50 / p99, and the server's "
        "processor time for one request. In bold, how many times as fast vaultaire is.",
        "",
        "| " + " | ".join(columns) + " |",
        "|---" * len(columns) + "|",
    ]
    plain = []
    for row in rows:
        if isinstance(row, tuple):
            plain.append(row)
        else:
            lines.append("| " + " | ".join(row.get(column, "") for column in columns) + " |")
    if plain:
        lines += ["", "| | |", "|---|---|"]
        lines += [f"| {name} | {figure} |" for name, figure in plain]
    return "\n".join(lines)
