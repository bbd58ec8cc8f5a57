"""The entry point of `iotdb-cluster demo`."""

from pathlib import Path
from typing import Annotated, Literal

import typer

from iotdb_cluster.examples import EXAMPLES

app = typer.Typer(add_completion=False, pretty_exceptions_enable=False, rich_markup_mode=None)


@app.command(context_settings={"help_option_names": ["-h", "--help"]})
def demo(
    scene: Annotated[
        Literal["load-and-lose", "grow-shrink", "disaster", "two-sites"],
        typer.Option(
            help="grow-shrink adds and removes nodes under load; "
            "disaster restores from a backup and from one survivor; "
            "two-sites pipes a station's data over a link that fails."
        ),
    ] = "load-and-lose",
    keep: Annotated[bool, typer.Option("--keep", help="Leave the cluster running.")] = False,
    directory: Annotated[Path, typer.Option("--dir", metavar="DIR", help="For the cluster and the plot.")] = Path(
        "run"
    ),
    data: Annotated[
        Path, typer.Option(metavar="DIR", show_default="the sample data", help="Directory of the CSV files.")
    ] = EXAMPLES,
) -> None:
    """Load sample data, kill, add and remove nodes, and verify.

    The exit status is 0 only if every node returns every point unchanged.
    """
    from iotdb_cluster.demo.scenes import run_scene

    raise typer.Exit(run_scene(scene, directory, data, keep=keep))


if __name__ == "__main__":
    app(prog_name="iotdb-cluster demo")
