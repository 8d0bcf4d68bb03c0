//! The Grafana dashboard: its structure, and its queries as Grafana would send them.

use std::collections::BTreeSet;

use serde_json::Value;

use super::project_file;

const GRID_COLUMNS: u64 = 24;

fn dashboard() -> Value {
    serde_json::from_str(&project_file("deploy/grafana/kvorum.json")).unwrap()
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// One query of a panel.
pub(super) struct Query {
    pub(super) panel: String,
    /// With the variables set to all instances of the job `kvorum`.
    pub(super) expression: String,
    /// The labels that the legend shows.
    pub(super) legend: Vec<String>,
}

pub(super) fn queries() -> Vec<Query> {
    let dashboard = dashboard();
    let mut queries = Vec::new();
    for panel in items(&dashboard["panels"]) {
        for target in items(&panel["targets"]) {
            let [expression, legend] =
                ["expr", "legendFormat"].map(|key| target[key].as_str().unwrap());
            let labels = legend.split("{{").skip(1).filter_map(|rest| rest.split("}}").next());
            queries.push(Query {
                panel: panel["title"].to_string(),
                expression: expression
                    .replace("$job", "kvorum")
                    .replace("$instance", ".+")
                    .replace("$__rate_interval", "1m"),
                legend: labels.map(str::to_owned).collect(),
            });
        }
    }
    queries
}

#[test]
fn panels_have_units_and_descriptions_use_the_variables_and_do_not_overlap() {
    let dashboard = dashboard();
    let variables = items(&dashboard["templating"]["list"]).iter().map(|it| &it["name"]);
    assert_eq!(variables.collect::<Vec<_>>(), ["datasource", "job", "instance"]);

    let (mut ids, mut cells) = (BTreeSet::new(), BTreeSet::new());
    for panel in items(&dashboard["panels"]) {
        let title = &panel["title"];
        assert!(ids.insert(panel["id"].as_u64().unwrap()), "{title} repeats an id");
        let [x, y, width, height] =
            ["x", "y", "w", "h"].map(|key| panel["gridPos"][key].as_u64().unwrap());
        assert!(x + width <= GRID_COLUMNS, "{title} is too wide");
        for cell in (x..x + width).flat_map(|x| (y..y + height).map(move |y| (x, y))) {
            assert!(cells.insert(cell), "{title} overlaps another panel");
        }
        if panel["type"] == "row" {
            continue;
        }
        assert!(panel["description"].is_string(), "{title} has no description");
        assert!(panel["fieldConfig"]["defaults"]["unit"].is_string(), "{title} has no unit");
        assert_eq!(panel["datasource"]["uid"], "${datasource}", "{title}");
        assert!(!items(&panel["targets"]).is_empty(), "{title} has no query");
        for target in items(&panel["targets"]) {
            let mut selectors = target["expr"].as_str().unwrap().split('{').skip(1).peekable();
            assert!(
                selectors.peek().is_some() && selectors.all(|it| it.starts_with(r#"job="$job""#)),
                "{title} mixes clusters"
            );
        }
    }
}
