//! The service `sternpost.v1.Activity`: joins the traffic of all members with the sizes of the keys.

mod census;
mod census_slots;
mod scope;
mod size_table;
mod table;
mod viewer;

use std::sync::Arc;
use std::time::{Duration, Instant};

use rpc_members::TrafficReport;
use rpc_wire::pb::sternpost::v1 as pb;
use rpc_wire::pb::sternpost::v1::activity_server::Activity;
use rpc_wire::pb::sternpost::v1::top_member::State;
use rpc_wire::status;
use tokio::sync::{Mutex, Semaphore};
use tonic::{Request, Response};

use crate::context::{Answered, Context};
use crate::overview::Overview;
use census_slots::{CensusSlots, CensusState};
use scope::TopScope;
use table::TopTable;
use viewer::Viewer;

/// All callers within this time share one round of questions to the members.
const REPORTS_SHARED_FOR: Duration = Duration::from_millis(500);

/// The tables that are built at the same time. Further calls wait.
static BUILDING: Semaphore = Semaphore::const_new(1);

/// Answers `sternpost top` and `status`.
#[derive(Debug)]
pub struct ActivityService {
    context: Arc<Context>,
    overview: Overview,
    censuses: CensusSlots,
    reports: Mutex<Option<(Instant, Arc<[TrafficReport]>)>>,
}

impl ActivityService {
    pub fn new(context: Arc<Context>) -> ActivityService {
        let overview = Overview::new(Arc::clone(&context));
        ActivityService { context, overview, censuses: CensusSlots::default(), reports: Mutex::default() }
    }

    async fn reports(&self) -> Arc<[TrafficReport]> {
        let mut shared = self.reports.lock().await;
        if let Some((_, reports)) = shared.as_ref().filter(|(ended, _)| ended.elapsed() < REPORTS_SHARED_FOR) {
            return Arc::clone(reports);
        }
        let config = &self.context.config;
        let reports: Arc<[TrafficReport]> = config.node.traffic_reports(&config.state).await.into();
        *shared = Some((Instant::now(), Arc::clone(&reports)));
        reports
    }
}

#[tonic::async_trait]
impl Activity for ActivityService {
    async fn top(&self, request: Request<pb::TopRequest>) -> Answered<pb::TopResponse> {
        let (call, request) = self.context.begin(request).await?;
        let scope = TopScope::of(&request).map_err(status::bad_top_request)?;
        let revision = self.context.keyspace.revision();
        let first_viewer = Viewer::of(&self.context, call.caller())?;
        let wants_sizes = !request.without_sizes && request.by() != pb::TopGrouping::Client;
        let sizes = async {
            if wants_sizes { Some(self.censuses.ask(&self.context, &scope, &first_viewer).await) } else { None }
        };
        let (reports, sizes) = tokio::join!(self.reports(), sizes);
        let turn = BUILDING.acquire().await.map_err(|_| status::stopped())?;
        // The caller may have lost rights meanwhile.
        let viewer = Viewer::of(&self.context, call.caller())?;
        let sizes = match sizes {
            Some(_) if viewer != first_viewer => CensusState { is_counting: true, ..CensusState::default() },
            sizes => sizes.unwrap_or_default(),
        };
        let build = move |context: &Context, _: &_| {
            let _turn = turn;
            let mut table = TopTable::new(&scope, request.by(), sizes.last.as_deref());
            let traffic = reports.iter().filter_map(|report| report.traffic.as_ref()).flatten();
            traffic.for_each(|traffic| table.add(traffic, &viewer));
            let full_store = context.config.state.metrics.space.full_store();
            Ok(pb::TopResponse {
                full_store: full_store.map(|full| full.advice(!viewer.is_limited())).unwrap_or_default(),
                revision: revision.0,
                sizes: sizes.last.as_ref().map(|census| census.age(revision)),
                is_counting: sizes.is_counting,
                count_failure: sizes.failure.clone(),
                members: reports.iter().map(member).collect(),
                ..table.response(request.order(), request.limit)
            })
        };
        self.context.read_blocking(build).await.map(Response::new)
    }

    async fn overview(&self, request: Request<pb::OverviewRequest>) -> Answered<pb::OverviewResponse> {
        let (call, request) = self.context.begin(request).await?;
        let may_see_keys = !Viewer::of(&self.context, call.caller())?.is_limited();
        if request.compares_hashes {
            call.check_root()?;
            self.context.replica().ok_or_else(status::no_replica)?.compare_hashes().await?;
        }
        Ok(Response::new(self.overview.answer(&request, may_see_keys).await))
    }
}

fn member(report: &TrafficReport) -> pb::TopMember {
    let state = if report.traffic.is_some() { State::Counted } else { State::Silent };
    pb::TopMember { id: report.id.0, name: report.name.clone(), state: state.into() }
}
